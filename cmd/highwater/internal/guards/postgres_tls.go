package guards

import (
	"bytes"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/highwater/highwater/internal/textfile"
)

// normalizeRootCert points a PostgreSQL URL at a temporary copy of its CA file, if the file's text needs normalizing.
// The driver accepts only a path, and skips a certificate that follows a byte order mark. Call cleanup after parsing
// the URL.
func normalizeRootCert(target string) (normalized string, cleanup func(), err error) {
	query, hasQuery := postgresQuery(target)
	path := rootCertPath(query)
	// Leave an unreadable file to the driver, which reports it. Leave a pipe to the driver too, because it can be read
	// only once.
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || path == "system" {
		return target, func() {}, nil
	}
	raw, _ := os.ReadFile(path)
	raw = bytes.ReplaceAll(raw, []byte("\r\n"), []byte("\n"))
	text, err := textfile.ReadPEM(path)
	if err != nil || bytes.Equal(bytes.TrimSpace(text), bytes.TrimSpace(raw)) {
		return target, func() {}, nil
	}
	file, err := os.CreateTemp("", "highwater-ca")
	if err != nil {
		return "", nil, err
	}
	cleanup = func() { os.Remove(file.Name()) }
	_, err = file.Write(text)
	if err = errors.Join(err, file.Close()); err != nil {
		cleanup()
		return "", nil, err
	}
	if !hasQuery {
		target += "?"
	} else if query != "" && !strings.HasSuffix(query, "&") {
		target += "&"
	}
	return target + "sslrootcert=" + strings.ReplaceAll(url.QueryEscape(file.Name()), "+", "%20"), cleanup, nil
}

// postgresQuery returns a URL's query. Unlike net/url, libpq allows several hosts, and ? in a password.
func postgresQuery(target string) (query string, found bool) {
	_, rest, _ := strings.Cut(target, "://")
	_, query, found = strings.Cut(rest, "?")
	if user, place, ok := strings.Cut(rest, "@"); ok && !strings.Contains(user, "/") {
		_, query, found = strings.Cut(place, "?")
	}
	return query, found
}

// rootCertPath returns the CA file that the driver will read, given the query of a PostgreSQL URL. It returns "" if the
// path may come from a connection service file (pg_service.conf).
func rootCertPath(query string) string {
	params, err := url.ParseQuery(strings.ReplaceAll(query, "+", "%2B"))
	if err != nil {
		return ""
	}
	if paths := params["sslrootcert"]; len(paths) > 0 {
		return paths[len(paths)-1]
	}
	if params.Has("service") || os.Getenv("PGSERVICE") != "" {
		return ""
	}
	path := os.Getenv("PGSSLROOTCERT")
	if home, err := os.UserHomeDir(); path == "" && err == nil {
		return filepath.Join(home, ".postgresql", "root.crt")
	}
	return path
}
