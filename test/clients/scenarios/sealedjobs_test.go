package scenarios

import "github.com/highwater/highwater/test/internal/pgtest"

// The scenarios of lostjobs_test.go in which a job's seal fails, so that the job has not started.

func sealWhileTheDatabaseIsDown(s *site) {
	server, url := startShop(s)
	server.Stop()
	jobOutlastsItsSeal(s, url, func() { server.Restart(s.t) })
}

func sealDuringAnAlarm(s *site) {
	server, url := startShop(s)
	_, err := server.Open(s.t, "shop", "shop").Exec("DROP TABLE payments; " + payments)
	must(s.t, err)
	jobOutlastsItsSeal(s, url, func() { guardPayments(s.t, url) })
}

// startShop installs the guard as the table's owner, because a superuser's guard refuses a migration that would trip it.
func startShop(s *site) (server *pgtest.Server, url string) {
	server = pgtest.Start(s.t)
	admin := server.Open(s.t, "postgres", "postgres")
	for _, statement := range []string{"CREATE ROLE shop LOGIN PASSWORD 'shop'", "CREATE DATABASE shop OWNER shop"} {
		_, err := admin.Exec(statement)
		must(s.t, err)
	}
	_, err := server.Open(s.t, "shop", "shop").Exec(payments)
	must(s.t, err)
	url = "postgres://shop:shop@" + server.Addr() + "/shop"
	guardPayments(s.t, url)
	return server, url
}

func jobOutlastsItsSeal(s *site, url string, repair func()) {
	s.startWorker("POSTGRES_URL=" + url)
	job := s.trigger("sealed")
	s.await("postponed", job, 2)
	s.ran(job, 0)
	repair()
	s.complete(job)
	s.ran(job, 1)
}

func invalidSeal(s *site) {
	s.startWorker()
	job := s.trigger("missealed")
	s.await("failed", job, 1)
	s.ran(job, 0)
}
