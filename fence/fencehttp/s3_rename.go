package fencehttp

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/highwater/highwater/lease"
)

// renameHeader names the key that RenameObject deletes. A presigned URL has it in the query.
const renameHeader = "X-Amz-Rename-Source"

// checkRename rejects a rename whose source may need another lease than the request's resource.
func (p *Proxy) checkRename(r *http.Request, resource string) error {
	if !p.literal {
		return nil
	}
	for _, key := range renamedKeys(r) {
		match, err := p.matchDeletion("/"+url.PathEscape(bucketOf(r)), key)
		if key == "" || err != nil {
			return lease.BadRequest(renameHeader, "must be a percent-encoded key, without its bucket, that a rule allows to delete")
		}
		if !match.Exempt && match.Resource != resource {
			return lease.BadRequest(renameHeader, "must be a key of the destination's lease, without its bucket; "+
				"the key %.200q needs the lease %s", key, match.Resource)
		}
	}
	return nil
}

// renamedKeys returns each key that a store may take for the source of a rename. Stores read the source with or without
// its bucket and a query, and disagree about +. A malformed source is the empty key.
func renamedKeys(r *http.Request) (keys []string) {
	sources := slices.Clone(r.Header[renameHeader])
	for name, values := range r.URL.Query() {
		if strings.EqualFold(name, renameHeader) {
			sources = append(sources, values...)
		}
	}
	for _, source := range sources {
		withoutQuery, _, _ := strings.Cut(source, "?")
		for _, text := range []string{source, withoutQuery, strings.ReplaceAll(withoutQuery, "+", " ")} {
			key, _ := url.PathUnescape(text)
			key = strings.TrimPrefix(key, "/")
			keys = append(keys, key, strings.TrimPrefix(key, bucketOf(r)+"/"))
		}
	}
	return keys
}

// bucketOf returns the first segment of a request's path.
func bucketOf(r *http.Request) string {
	bucket, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	return bucket
}
