package overload

// CloseStalledReaders closes each connection on which the server has been waiting to read for at least connectionGrace,
// the time after which a stalled connection may be evicted. Connections on which it is waiting to write a response stay
// open.
func (l *Limiter) CloseStalledReaders() {
	var stalled []*conn
	now := monotonic()
	l.conns.mu.Lock()
	for c := range l.conns.open {
		if c.writing.Load() == 0 && c.stall(now) >= l.conns.grace {
			stalled = append(stalled, c)
		}
	}
	l.conns.mu.Unlock()
	for _, c := range stalled {
		c.abort()
	}
}
