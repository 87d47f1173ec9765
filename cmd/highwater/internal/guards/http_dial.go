package guards

import (
	"context"
	"net"
	"net/http"
	"time"
)

// redialAfter is how long a dial may go unanswered before another dial starts.
const redialAfter = 2 * time.Second

// proxyTransport is an HTTP transport that keeps starting new dials, so that it reaches a restarted proxy quickly. A
// proxy that is stopping drops connection attempts, and a single dial would back off for too long: after its attempt at
// 19 s, Linux next tries at 35 s.
var proxyTransport = func() *http.Transport {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.DialContext = redialing(t.DialContext)
	return t
}()

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// redialing starts another dial every redialAfter, until any dial has a result. The earlier dials continue, because a
// short timeout would always fail where resolving the name is slow, or the name's first addresses are dead.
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
