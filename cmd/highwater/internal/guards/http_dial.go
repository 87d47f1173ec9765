package guards

import (
	"context"
	"net"
	"net/http"
	"time"
)

// redialAfter is how long a dial may go unanswered before another one starts.
const redialAfter = 2 * time.Second

// proxyTransport reaches a proxy soon after its restart. A proxy that is stopping ignores attempts to connect, and Linux
// repeats one ever more rarely: after 19 s, it waits until 35 s.
var proxyTransport = func() *http.Transport {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.DialContext = redialing(t.DialContext)
	return t
}()

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// redialing starts dials until one has a result. The earlier ones continue, because a short timeout would always fail
// where resolving the name is slow, or its first addresses are dead.
func redialing(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		type result struct {
			conn net.Conn
			err  error
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		first, decided := make(chan result), make(chan struct{})
		defer close(decided)
		for {
			go func() {
				conn, err := dial(ctx, network, addr)
				select {
				case first <- result{conn, err}:
				case <-decided:
					if err == nil {
						conn.Close()
					}
				}
			}()
			select {
			case r := <-first:
				return r.conn, r.err
			case <-time.After(redialAfter):
			}
		}
	}
}
