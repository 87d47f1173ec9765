package overload

// CloseStalledReaders closes each connection whose client has kept the server waiting for data for as long as an
// eviction takes. Connections that wait to send a response stay open.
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
