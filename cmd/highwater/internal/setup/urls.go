package setup

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// urlList is a setting that lists API URLs.
type urlList struct {
	file *envFile
	name string
}

// planURLs updates the operator's HIGHWATER_ENDPOINTS and each node's HIGHWATER_JOIN to list the current members.
// formerURLs are the nodes' URLs before the update. Any other URL in those lists is one of two things:
//
//   - A load balancer, if the certificates have its host. It stays.
//   - An orphan: a node whose directory is lost. v0.9.0 listed a node only by its URL, so an orphan's ID is unknown.
//     If --forget names any ID that has no directory, all orphans are dropped. Otherwise an orphan is an error.
//
// unknownIDs are the IDs in --forget that appear nowhere in the cluster's configuration. If they outnumber the orphans,
// one must be mistyped, and planURLs fails.
func (u *Update) planURLs(r Request, formerURLs, unknownIDs []string) error {
	certified, lists := slices.Clone(r.Names), []urlList{{u.operator, "ENDPOINTS"}}
	for _, m := range u.c.members {
		certified, lists = union(certified, m.hosts...), append(lists, urlList{m.settings, "JOIN"})
	}
	nodeURLs := union(u.c.urls(), formerURLs...)
	dropsOrphans := slices.ContainsFunc(r.Forget, func(id string) bool { return !exists(u.c.path(id)) })
	var orphans []string
	for _, list := range lists {
		kept := u.c.urls()
		for _, other := range list.without(nodeURLs) {
			parsed, err := url.Parse(other)
			switch {
			case err != nil || parsed.Host == "":
				return fmt.Errorf("%s: HIGHWATER_%s must list URLs such as %s, not %q", list.file.path, list.name, kept[0], other)
			case slices.Contains(certified, strings.ToLower(parsed.Hostname())):
				kept = union(kept, other)
			case dropsOrphans:
				orphans = union(orphans, other)
			default:
				return hint.With(fmt.Errorf("%s names %s, but that node's directory is missing", list.file.path, other),
					missingHint+"; for a load balancer, add --name %[2]s", "ID", parsed.Hostname())
			}
		}
		list.file.set(list.name, strings.Join(kept, ","))
	}
	if len(unknownIDs) > len(orphans) {
		return lease.BadRequest("--forget", "must name a node of %s, not %s", u.c.dir, strings.Join(unknownIDs, ", "))
	}
	u.Dropped = append(u.Dropped, orphans...)
	return nil
}

// without returns the list's URLs that are not in urls, as the user wrote them.
func (l urlList) without(urls []string) []string {
	return slices.DeleteFunc(l.file.list(l.name), func(text string) bool {
		return slices.Contains(urls, strings.ToLower(strings.TrimRight(text, "/")))
	})
}
