package launcher

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/freeport"
)

// Links proxy the traffic between nodes, so that a test can cut and delay it without privileges. Each node advertises
// an address of Links, which forwards connections to it. Data on a cut link waits, as with TCP's retransmissions, and
// arrives when the link heals.
type Links struct {
	working   sync.WaitGroup
	mu        sync.Mutex
	listeners []net.Listener
	conns     map[net.Conn]bool
	closed    bool
	cut       map[[2]string]bool // the links that are cut, by sending and receiving node
	delay     time.Duration
	throttled map[string]*throttledLink // by node
	changed   chan struct{}             // closed when cut or delay has changed
}

// NewLinks returns links without faults.
func NewLinks() *Links {
	return &Links{
		conns: map[net.Conn]bool{}, cut: map[[2]string]bool{}, throttled: map[string]*throttledLink{},
		changed: make(chan struct{}),
	}
}

// Listen opens an address on loopback that leads to a node's cluster port, and
// returns it.
func (l *Links) Listen(node, target string) (string, error) {
	ports, err := freeport.Pick(1)
	if err != nil {
		return "", err
	}
	listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", ports[0]))
	if err != nil {
		return "", err
	}
	l.mu.Lock()
	l.listeners = append(l.listeners, listener)
	l.mu.Unlock()
	l.working.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			l.working.Go(func() { l.carry(conn, node, target) })
		}
	})
	return listener.Addr().String(), nil
}

// Cut holds back what one node sends to another.
func (l *Links) Cut(from, to string) {
	l.change(func() { l.cut[[2]string{from, to}] = true })
}

// Delay adds latency to all links.
func (l *Links) Delay(by time.Duration) {
	l.change(func() { l.delay = by })
}

// throttledLink is the bandwidth of a node, which all its connections share.
type throttledLink struct {
	bitsPerSecond int64
	in, out       time.Time // when each direction is free again
}

// Throttle limits what a node sends to the others, and what it receives from them, to bitsPerSecond each.
func Throttle(l *Links, node string, bitsPerSecond int64) {
	l.change(func() { l.throttled[node] = &throttledLink{bitsPerSecond: bitsPerSecond} })
}

// transmit sleeps for as long as sending size bytes takes within the bandwidth limits of the two nodes, including the
// wait for data that was sent earlier. Without a limit from Throttle, it returns at once.
func (l *Links) transmit(from, to string, size int) {
	l.mu.Lock()
	done := time.Now()
	occupy := func(free *time.Time, bitsPerSecond int64) {
		if free.After(done) {
			done = *free
		}
		done = done.Add(time.Duration(size) * 8 * time.Second / time.Duration(bitsPerSecond))
		*free = done
	}
	if link := l.throttled[from]; link != nil {
		occupy(&link.out, link.bitsPerSecond)
	}
	if link := l.throttled[to]; link != nil {
		occupy(&link.in, link.bitsPerSecond)
	}
	l.mu.Unlock()
	time.Sleep(time.Until(done))
}

// Heal removes all cuts, delays and bandwidth limits.
func (l *Links) Heal() {
	l.change(func() {
		clear(l.cut)
		clear(l.throttled)
		l.delay = 0
	})
}

func (l *Links) change(how func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	how()
	close(l.changed)
	l.changed = make(chan struct{})
}

// Close closes all connections.
func (l *Links) Close() error {
	l.mu.Lock()
	var err error
	l.closed = true
	for _, listener := range l.listeners {
		err = errors.Join(err, listener.Close())
	}
	for conn := range l.conns {
		_ = conn.Close() // the connection may have ended by itself
	}
	l.mu.Unlock()
	l.Heal()
	l.working.Wait()
	return err
}

// track registers a connection for Close. It returns false if the links are closed already.
func (l *Links) track(conn net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		_ = conn.Close()
		return false
	}
	l.conns[conn] = true
	return true
}

func (l *Links) drop(conn net.Conn) {
	_ = conn.Close() // the connection may have ended by itself
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, conn)
}

// carry forwards a connection to a node.
func (l *Links) carry(dialled net.Conn, node, target string) {
	if !l.track(dialled) {
		return
	}
	defer l.drop(dialled)
	hello, server, err := readHello(dialled)
	if err != nil {
		return
	}
	from, _, _ := strings.Cut(server, ".")
	l.pass(from, node)
	accepted, err := net.DialTimeout("tcp", target, time.Second)
	if err != nil || !l.track(accepted) {
		return
	}
	defer l.drop(accepted)
	if _, err := accepted.Write(hello); err != nil {
		return
	}
	var both sync.WaitGroup
	both.Go(func() { l.copy(accepted, dialled, from, node) })
	both.Go(func() { l.copy(dialled, accepted, node, from) })
	both.Wait()
}

// readHello reads the start of a connection between nodes: 'HW', two bytes, a length, and JSON that names the dialling
// node as ID.INSTANCE. It also returns those bytes.
func readHello(r io.Reader) (hello []byte, server string, err error) {
	hello = make([]byte, 8)
	if _, err := io.ReadFull(r, hello); err != nil {
		return nil, "", err
	}
	size := binary.BigEndian.Uint32(hello[4:])
	if string(hello[:2]) != "HW" || size > 1<<20 {
		return nil, "", errors.New("not a connection between nodes")
	}
	hello = append(hello, make([]byte, size)...)
	if _, err := io.ReadFull(r, hello[8:]); err != nil {
		return nil, "", err
	}
	var who struct {
		ServerID string `json:"server_id"`
	}
	err = json.Unmarshal(hello[8:], &who)
	return hello, who.ServerID, err
}

// copy forwards what one node sends to another, until either side closes.
func (l *Links) copy(to, from net.Conn, fromNode, toNode string) {
	type piece struct {
		data []byte
		at   time.Time // when the piece was sent
	}
	pieces := make(chan piece, 64)
	go func() {
		defer close(pieces)
		for {
			buffer := make([]byte, 32<<10)
			n, err := from.Read(buffer)
			if n > 0 {
				pieces <- piece{buffer[:n], time.Now()}
			}
			if err != nil {
				return
			}
		}
	}()
	broken := false
	for p := range pieces {
		if broken {
			continue // a write has failed, so only drain the channel until the reader above stops
		}
		delay := l.pass(fromNode, toNode)
		time.Sleep(time.Until(p.at.Add(delay))) // delay the data, as a slow link does
		l.transmit(fromNode, toNode, len(p.data))
		if _, err := to.Write(p.data); err != nil {
			broken = true
			_ = from.Close()
		}
	}
	// Wait for a cut link to heal before closing, because a close also travels over the link.
	l.pass(fromNode, toNode)
	_ = to.Close()
}

// pass waits until a link is not cut, and returns its delay.
func (l *Links) pass(from, to string) time.Duration {
	for {
		l.mu.Lock()
		open, delay, changed := l.closed || !l.cut[[2]string{from, to}], l.delay, l.changed
		l.mu.Unlock()
		if open {
			return delay
		}
		<-changed
	}
}
