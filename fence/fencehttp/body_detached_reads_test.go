package fencehttp

import (
	"bytes"
	"crypto/rand"
	"io"
	"net/http"
	"runtime"
	"runtime/metrics"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
)

func TestDetachedBodyStartsNoGoroutineForARead(t *testing.T) {
	started := func() uint64 {
		sample := []metrics.Sample{{Name: "/sched/goroutines-created:goroutines"}}
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	const reads = 10_000
	sent := make([]byte, reads)
	rand.Read(sent)
	body, before := newDetachedBody(iotest.OneByteReader(bytes.NewReader(sent))), started()
	defer body.Close()
	body.conn.Store(&patientConn{reading: t.Context()})
	if got, err := io.ReadAll(body); err != nil || !bytes.Equal(got, sent) {
		t.Fatalf("ReadAll returned %d bytes and %v, want the %d that were sent", len(got), err, reads)
	}
	if got := started() - before; got > reads/10 { // earlier tests may still start some
		t.Errorf("%d reads started %d goroutines, want none", reads, got)
	}
}

// An application may call the proxy on a locked thread, and its Config.Transport may read the body there.
func TestDetachedBodyWorksOnALockedThread(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	body := newDetachedBody(strings.NewReader("text"))
	if got, err := io.ReadAll(body); err != nil || string(got) != "text" {
		t.Errorf("ReadAll returned %q, %v; want the text", got, err)
	}
	body.Close()
	<-body.ended
}

func TestClosedBodyLeavesItsReadRunningInItsOwnBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source, feed := io.Pipe()
		body, p := newDetachedBody(source), []byte("mine")
		go func() {
			synctest.Wait()
			body.Close()
		}()
		for range 2 {
			if n, err := body.Read(p); n != 0 || err != http.ErrBodyReadAfterClose {
				t.Fatalf("Read returned %d, %v; want 0, %v", n, err, http.ErrBodyReadAfterClose)
			}
		}
		synctest.Wait()
		select {
		case <-body.ended:
			t.Fatal("the body has ended, although its source is still being read")
		default:
		}
		io.WriteString(feed, "late")
		<-body.ended
		if string(p) != "mine" {
			t.Errorf("the caller's buffer became %q after Read had returned", p)
		}
	})
}

// The bubble fails if a goroutine or coroutine remains.
func TestBodyMayBeClosedAtAnyMoment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for i := range 2000 {
			source, feed := io.Pipe()
			body := newDetachedBody(source)
			go func() {
				for range i % 5 {
					io.WriteString(feed, "x")
				}
				body.Close()
			}()
			if got, err := io.ReadAll(body); len(got) > i%5 || err != http.ErrBodyReadAfterClose {
				t.Fatalf("ReadAll returned %q, %v; want at most %d bytes and %v", got, err, i%5, http.ErrBodyReadAfterClose)
			}
			feed.Close()
			<-body.ended
		}
	})
}
