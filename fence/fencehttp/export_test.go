package fencehttp

import "time"

// SetStall shortens how long a client may stall.
func SetStall(p *Proxy, d time.Duration) { p.stall = d }
