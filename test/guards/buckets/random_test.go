//go:build slow

package buckets

import (
	"bufio"
	"bytes"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/test/internal/s3test"
)

var (
	takeoverSeed = flag.Uint64("takeover-seed", 1, "seed of the random takeovers")
	takeovers    = flag.Int("takeovers", 20, "number of random takeovers of each key")
)

func briefQuarantine(c *fencehttp.Config) { c.Quarantine = 10 * time.Second }

func TestRandomTakeoversAllowNoLateWrite(t *testing.T) {
	eachStore(t, func(t *testing.T, g *guardedStore) {
		var keys sync.WaitGroup
		for i := range uint64(8) {
			keys.Go(func() {
				key, random := fmt.Sprint("key", i), rand.New(rand.NewPCG(*takeoverSeed, i))
				t.Run(key, func(t *testing.T) {
					for token := 1; token <= *takeovers; token++ {
						g.takeOverAtRandom(t, random, key, token)
					}
				})
			})
		}
		keys.Wait()
		limits := g.status(t).LimitsReached
		t.Logf("the proxy has reached the limits %v", limits)
		if limits["cut_upload"] == 0 {
			t.Error("no upload was cut, want some")
		}
	}, ownTransport, briefQuarantine)
}

// takeOverAtRandom lets a holder start a few writes, whose clients pause, die or freeze, and seals with the next token.
// The frozen ones then continue, and must not change the object.
func (g *guardedStore) takeOverAtRandom(t *testing.T, random *rand.Rand, key string, token int) {
	encodings := slices.Sorted(maps.Keys(s3test.Encodings))
	moment := func() time.Duration { return time.Duration(random.Int64N(int64(time.Second) >> random.IntN(8))) }
	var writes sync.WaitGroup
	sealed := make(chan struct{})
	thaw := sync.OnceFunc(func() { close(sealed); writes.Wait() })
	defer thaw()
	for range 1 + random.IntN(3) {
		text := g.request(t, "DELETE", key, "signed", nil, token)
		if size := []int{0, 1000, 70 << 10, dataSize}[random.IntN(4)]; size > 0 {
			text = g.request(t, "PUT", key, encodings[random.IntN(len(encodings))], randomData()[:size], token)
		}
		sent := len(text) - []int{0, 1, random.IntN(len(text))}[random.IntN(3)]
		conn, fate, pause := g.send(t, text[:sent]), random.IntN(3), moment()
		writes.Go(func() {
			defer conn.Close()
			time.Sleep(pause)
			switch fate {
			case 0:
				return
			case 1:
				<-sealed
			}
			conn.Write(text[sent:])
			http.ReadResponse(bufio.NewReader(conn), nil)
		})
		time.Sleep(moment())
	}
	must(t, g.sealWith(t, key, token+1, 60))
	want := g.read(t, key)
	if random.IntN(2) == 0 {
		want = randomData()
		wantStatus(t, g.send(t, g.request(t, "PUT", key, "signed", want, token+1)), http.StatusOK)
	}
	thaw()
	if got := g.read(t, key); !bytes.Equal(got, want) {
		t.Fatalf("after the seal of token %d, the object changed from %d bytes to %d", token+1, len(want), len(got))
	}
}
