package fencehttp

import "time"

// reviewLastStop runs at the start. It decides whether the service may still be running an earlier proxy's requests
// that the state directory does not list as in flight. If so, it delays tokens for Config.Quarantine:
//
//   - If the rules have changed after a crash, or while requests were unfinished, all tokens wait. Under the old rules,
//     a running request may have needed no token, or the token of another resource.
//   - If the state directory is new or may be outdated, tokens above the mark wait, but only with Config.Authority.
//     Without an authority, waiting would not help: the marks may be lost too, so stale tokens would pass anyway.
func (p *Proxy) reviewLastStop() {
	now, rules := time.Now(), p.rules.String()
	end := now.Add(p.quarantine)
	last := p.store.Start(rules, end)
	if last.Unsettled {
		p.noteUnrecordedRequest()
	}
	var doubt string
	switch age := now.Sub(last.Stopped); {
	case last.OtherRules:
		p.earlierRequestsEnd, p.waitUntil = end, end
		p.gates.DelayAllTokens(end)
		p.logger.Warn("all tokens wait for one quarantine, because an earlier proxy's requests may still run",
			"reason", "the rules changed after a crash, or while requests were unfinished", "wait", p.quarantine.String())
		return
	case p.store.IsNew():
		doubt = "the state directory is new"
	case age < 0 || age > p.quarantine:
		// No proxy has stopped in an orderly way recently, so the state may come from a backup, and lack requests that
		// are still running.
		doubt = "the state directory shows no recent orderly stop"
	default:
		return
	}
	p.earlierRequestsEnd = end
	if p.leases != nil {
		p.waitUntil = end
		p.gates.DelayNewTokens(end)
		p.logger.Warn("new tokens wait for one quarantine, because an earlier proxy's requests may still run",
			"reason", doubt, "wait", p.quarantine.String())
	} else if p.store.IsNew() {
		p.logger.Warn("the state directory is new; if it replaces a lost one, stale tokens pass until you raise the "+
			"marks or use --authority", "state", p.store.Path())
	}
}

// noteUnrecordedRequest remembers that the service may be running a request that is not tracked as in flight, from now
// until Config.Quarantine has passed.
func (p *Proxy) noteUnrecordedRequest() { p.unrecordedUntil.Store(new(time.Now().Add(p.quarantine))) }

// recordStop stores two facts for the next proxy, each only if it is certain: that this proxy has stopped in an orderly
// way, and that no request is still running. A failure to store them is safe, because the next proxy then assumes that
// requests may still be running.
func (p *Proxy) recordStop() {
	now := time.Now()
	if !now.Before(p.earlierRequestsEnd) {
		_ = p.store.RecordStop(p.rules.String())
	}
	// Read the number of running requests without a token before reading unrecordedUntil. If such a request ends with
	// an unknown outcome, it first sets unrecordedUntil, and then decrements the number. So at least one of the two
	// reads shows the request.
	unguarded := p.unguarded.Load()
	inFlight, quarantined := p.gates.Activity()
	until := p.unrecordedUntil.Load()
	if unguarded == 0 && inFlight == 0 && len(quarantined) == 0 && (until == nil || !now.Before(*until)) {
		_ = p.store.RecordSettled()
	}
}
