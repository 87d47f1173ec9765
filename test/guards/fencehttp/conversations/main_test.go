// Package conversations checks that a request through the proxy behaves as it does without it.
//
// Each of the conversations runs with each of the services: first directly, and then through each of the proxies, with
// a valid token. The transcripts of what the client and the service saw must be equal, and no resource may be
// quarantined, except for the differences that the conversation lists. A change to forwarding adds a conversation.
package conversations

import (
	"flag"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

var (
	binaryFlag = flag.String("proxy", "", "test the proxy of this commit, or the binary at this absolute path")
	crowds     = flag.Bool("crowds", false, "run only the conversations that scale, with ten times as many clients; needs an idle machine")
	patience   = flag.Duration("patience", testkit.Patience, "how long one conversation may take")
)

func TestMain(m *testing.M) { testkit.Isolated(m, "") }

var must = testkit.Must

// conversation is what clients do with a service.
type conversation struct {
	needs  ability
	slow   bool // it waits for time to pass, so only the slow tier has it
	scales bool // it uses client.crowd
	run    func(*client)
	// want matches the direct transcript if the conversation's subject has occurred.
	want        string
	differences []difference
}

// difference is an intended effect of the proxy.
type difference struct {
	reason string
	when   func(*proxy) bool // nil means always
	// The proxy replaces each match of old in the direct transcript with new, and causes a quarantine if that is set.
	old, new   string
	quarantine bool
	// unsupported means that the result varies, so the conversation does not run.
	unsupported bool
}

func TestProxyBehavesLikeADirectConnection(t *testing.T) {
	site, crowd := newSite(t), 1
	if *crowds {
		crowd = 10
	}
	for name, start := range services {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t, site)
			direct := map[string]string{}
			sampled := sampleVariants(t, s)
			for _, variant := range variants {
				if !slices.Contains(sampled, variant) && (*crowds || variant.inCI != name) {
					continue
				}
				t.Run(variant.name, func(t *testing.T) {
					p := site.startProxy(t, s, variant)
					for _, name := range slices.Sorted(maps.Keys(conversations)) {
						c := conversations[name]
						if !s.has(c.needs) || c.slow && !testkit.Slow || *crowds && !c.scales ||
							slices.ContainsFunc(c.through(p), func(d difference) bool { return d.unsupported }) {
							continue
						}
						t.Run(name, func(t *testing.T) {
							if direct[name] == "" {
								direct[name] = c.holdDirectly(t, s, crowd)
							}
							c.compare(t, p, direct[name], crowd)
						})
					}
					p.wantWithinMemoryLimit(t)
				})
			}
		})
	}
}

// sampleVariants returns the variants that the slow tier adds to CI's: one with s3 and, unless the service is a store,
// one without.
func sampleVariants(t *testing.T, s *service) (some []variant) {
	for _, s3 := range testkit.ByTier(t, nil, nil, []bool{true, false}) {
		if s3 || !s.has(store) {
			some = append(some, testkit.Sample(t, 1, slices.DeleteFunc(slices.Clone(variants), func(v variant) bool { return v.s3 != s3 }))...)
		}
	}
	return some
}

// through returns the differences that apply to a proxy.
func (c conversation) through(p *proxy) []difference {
	return slices.DeleteFunc(slices.Clone(c.differences), func(d difference) bool { return d.when != nil && !d.when(p) })
}

func (c conversation) holdDirectly(t *testing.T, s *service, crowd int) string {
	got := hold(t, c, s, nil, crowd)
	if strings.Contains(got, failed) || !regexp.MustCompile(c.want).MatchString(got) {
		t.Fatalf("without the proxy, the transcript is\n%s\nwant no failure, and a match of %q", testkit.Tail(got), c.want)
	}
	return got
}

func (c conversation) compare(t *testing.T, p *proxy, want string, crowd int) {
	quarantine := false
	for _, d := range c.through(p) {
		quarantine = quarantine || d.quarantine
		if d.old == "" {
			continue
		}
		old := regexp.MustCompile(d.old)
		if !old.MatchString(want) {
			t.Errorf("the direct transcript has no match of %q, for the difference: %s\n%s", d.old, d.reason, want)
		}
		want = old.ReplaceAllString(want, d.new)
	}
	before := p.quarantines(t)
	if got := hold(t, c, p.service, p, crowd); got != want {
		t.Errorf("the transcripts differ (- wanted, + through the proxy):\n%s%s", missing("-", want, got), missing("+", got, want))
	}
	if got := p.quarantines(t) > before; got != quarantine {
		t.Errorf("a resource was quarantined: %v, want %v", got, quarantine)
	}
}

// missing shows the first few lines of text that other lacks.
func missing(sign, text, other string) string {
	others := slices.Collect(strings.Lines(other))
	var lines []string
	for line := range strings.Lines(text) {
		if at := slices.Index(others, line); at >= 0 {
			others = slices.Delete(others, at, at+1)
		} else {
			lines = append(lines, sign+" "+line)
		}
	}
	const shown = 3
	if len(lines) > shown {
		lines = append(lines[:shown], fmt.Sprintf("%s and %d more\n", sign, len(lines)-shown))
	}
	return strings.Join(lines, "")
}
