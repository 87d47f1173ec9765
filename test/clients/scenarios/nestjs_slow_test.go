//go:build slow

package scenarios

import "testing"

func TestNestJSLosesNoJob(t *testing.T) {
	t.Parallel()
	judgeOnly(t, func(s *site) jobSystem {
		s.env = append(s.env, "NEST=true")
		return startBullMQ(s)
	}, jobScenarios{
		"a second click":             secondClick,
		"a wrong API key":            wrongAPIKey,
		"a worker that stalls alone": workerStallsAlone,
		"a listener of failures": func(s *site) {
			jobFailsOnce(s, "fail")
			s.await("alerted", "", 1)
		},
	})
}
