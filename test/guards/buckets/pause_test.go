//go:build slow

package buckets

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/test/internal/s3test"
)

// pause outlasts the time for which other requests may stall.
const pause = 35 * time.Second

func TestStreamToVersityMayPause(t *testing.T) {
	s, server := newSite(t), s3test.Start(t)
	server.Bucket(t, "exports")
	s.admin = server.Client(t)
	store := "http://" + strings.Replace(server.Endpoint, "127.0.0.1", "store", 1)
	s.startProxy(t, "", authority, "", "https://store:9000", store, "$(cat proxy-secret)", "unused")
	files := s.generate(t, "out", map[string]int{"small": 1000, "large": 1 << 20})
	s.write(t, "job", fmt.Appendf(nil, `export AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s
		upload() {
			{ head -c 500 "$1"; sleep %v; tail -c +501 "$1"; } |
				rclone --s3-endpoint %s --s3-no-check-bucket rcat --size "$(wc -c < "$1")" "store:exports/daily/${1#out/}"
		}
		upload out/small & upload out/large; wait $!`, s3test.AccessKey, s3test.SecretKey, pause.Seconds(), store))
	s.run(t, "highwater lock exports/daily --fence-proxy http://proxy:8080 -- bash -e job")
	s.wantObjects(t, files)
}

func TestLostAttemptCannotTruncateItsRetry(t *testing.T) {
	eachStore(t, func(t *testing.T, g *guardedStore) {
		for _, encoding := range []string{"unsigned", "unsigned chunks and trailer"} {
			key, data := strings.ReplaceAll(encoding, " ", "-"), randomData()
			text := g.request(t, "PUT", key, encoding, data, 1)
			lost := g.begin(t, text[:len(text)/2])
			wantStatus(t, g.send(t, text), http.StatusOK)
			wantStatus(t, lost, http.StatusBadGateway)
			must(t, g.seal(t, key, 60))
			if got := g.read(t, key); !bytes.Equal(got, data) {
				t.Errorf("%s: the object has %d bytes that differ from the retry's %d", encoding, len(got), len(data))
			}
		}
	}, ownTransport)
}

func TestTaggingLetsAPausedUploadFinish(t *testing.T) {
	eachStore(t, func(t *testing.T, g *guardedStore) {
		wantStatus(t, g.send(t, g.request(t, "PUT", "key", "signed", randomData(), 1)), http.StatusOK)
		data, tags := randomData(), []byte("<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>")
		text := g.request(t, "PUT", "key", "unsigned", data, 1)
		paused := g.begin(t, text[:len(text)/2])
		wantStatus(t, g.send(t, g.request(t, "PUT", "key?tagging=", "signed", tags, 1)), http.StatusOK)
		_, err := paused.Write(text[len(text)/2:])
		must(t, err)
		wantStatus(t, paused, http.StatusOK)
		if got := g.read(t, "key"); !bytes.Equal(got, data) {
			t.Errorf("the object has %d bytes that differ from the upload's %d", len(got), len(data))
		}
	}, ownTransport)
}

// MinIO gives up on the upload by itself, and Versity does not.
func TestLongFrozenJobDelaysNeitherItsSuccessorNorAStop(t *testing.T) {
	eachStore(t, func(t *testing.T, g *guardedStore) {
		// MinIO responds at once only if much of the body is missing.
		for key, size := range map[string]int{"succeeded": dataSize, "stopped": dataSize, "large": 8 << 20} {
			text := g.request(t, "PUT", key, "unsigned", make([]byte, size), 1)
			g.send(t, text[:len(text)/2])
		}
		time.Sleep(pause)
		must(t, g.seal(t, "succeeded", 10))
		if limits := g.status(t).LimitsReached; limits["quarantine"] > 0 {
			t.Errorf("the proxy has reached the limits %v, want no quarantine", limits)
		}
		ctx, cancel := context.WithTimeout(t.Context(), pause)
		defer cancel()
		must(t, g.Shutdown(ctx))
	}, ownTransport)
}
