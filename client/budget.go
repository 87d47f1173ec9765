package client

// defaultFileLimit is assumed where the system has no limit on open files, or does not report it.
const defaultFileLimit = 1 << 16

// budget divides the process's file descriptors among the connections. Acquires that wait in a queue ("waits") may use
// half of them, and requests that do not wait ("short requests") a quarter. These shares hold even if the client
// connects to every address of every endpoint.
type budget struct {
	// waits is how many waiting acquires may be open at once. Each needs two connections while it is resent to keep its
	// position in the queue.
	waits int

	// Each of the following limits applies separately to each address of an endpoint.
	waitConnections  int // the limit on connections for waiting acquires
	shortConnections int // the limit on connections for requests that do not wait
	ordinaryRequests int // the limit on requests other than waiting acquires, renewals and releases
}

func newBudget(files, routes int) budget {
	quarter := max(files/4/routes, 4)
	return budget{
		waits:           max(files/4/max(routes, 3), 2),
		waitConnections: 2 * quarter, shortConnections: quarter, ordinaryRequests: quarter * 3 / 4,
	}
}
