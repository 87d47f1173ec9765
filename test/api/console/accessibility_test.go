package console

import "os"

// axePath is where scripts/install-test-tools puts the version that testdata/axe pins.
const axePath = "/var/cache/highwater/axe/node_modules/axe-core/axe.min.js"

// checkAccessible runs all of axe's default rules on the current view, in light and in dark mode.
func (b *browser) checkAccessible(view string) {
	b.t.Helper()
	b.screenshot(view)
	if b.eval(`'axe' in window`) != true {
		source, err := os.ReadFile(axePath)
		if err != nil {
			b.t.Skipf("axe-core is missing: run scripts/install-test-tools: %v", err)
		}
		b.eval(string(source) + "\n")
	}
	for _, scheme := range []string{"dark", "light"} {
		b.call("Emulation.setEmulatedMedia", `{"features":[{"name":"prefers-color-scheme","value":%q}]}`, scheme)
		// Preloading would fetch the style sheet in a way that the page's security policy forbids.
		got := b.eval(`axe.run({resultTypes: ['violations'], preload: false}).then(({violations}) => violations
			.flatMap((v) => v.nodes.map((n) => v.id + ' at ' + n.target + ': ' + n.failureSummary)).join('\n'), String)`)
		if got != "" {
			b.t.Errorf("axe on the %s, in %s mode, want no violations:\n%v", view, scheme, got)
		}
	}
}
