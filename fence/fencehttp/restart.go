package fencehttp

import "time"

// reviewLastStop decides whether an earlier proxy may have forwarded requests that the state does not show, and makes
// tokens wait for them.
//
// If the rules have changed, every token waits: such a request may have needed no token, or the token of another
// resource. If the state may be outdated, new tokens wait, but only with an authority. Without an authority, waiting
// would not help, because the marks may be lost too.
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
	case age < 0 || age > p.quarantine: // the state may be a backup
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

// noteUnrecordedRequest notes that for one quarantine, the service may be running a request that no gate knows of.
func (p *Proxy) noteUnrecordedRequest() { p.unrecordedUntil.Store(new(time.Now().Add(p.quarantine))) }

// recordStop stores that the proxy has stopped in an orderly way, and that no request is still running, as far as each
// is certain. Without these records the next proxy delays tokens, so a failure to store them is safe.
func (p *Proxy) recordStop() {
	now := time.Now()
	if !now.Before(p.earlierRequestsEnd) {
		_ = p.store.RecordStop(p.rules.String())
	}
	unguarded := p.unguarded.Load() // read first, because a request sets unrecordedUntil before it leaves this count
	inFlight, quarantined := p.gates.Activity()
	until := p.unrecordedUntil.Load()
	if unguarded == 0 && inFlight == 0 && len(quarantined) == 0 && (until == nil || !now.Before(*until)) {
		_ = p.store.RecordSettled()
	}
}
