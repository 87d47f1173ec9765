package client

// defaultFileLimit is assumed where the system has no limit on open files, or does not report it.
const defaultFileLimit = 1 << 16

// budget divides the process's file descriptors among the connections. Acquires that wait in a queue ("waits") may use
// half of them, and requests that do not wait ("short requests") a quarter, even when every route is tried.
type budget struct {
	waits int // how many waits may be open at once; each has two connections while it is being resent

	// The remaining limits apply to each route.
	waitConnections  int
	shortConnections int
	ordinaryRequests int // short requests that neither keep nor give back a lease
}

func newBudget(files, routes int) budget {
	quarter := max(files/4/routes, 4)
	return budget{
		waits:           max(files/4/max(routes, 3), 2),
		waitConnections: 2 * quarter, shortConnections: quarter, ordinaryRequests: quarter * 3 / 4,
	}
}
