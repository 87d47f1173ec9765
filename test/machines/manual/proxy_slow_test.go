//go:build slow

package manual

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

const (
	proxyPage = "docs/operate/proxy.md"
	s3Tools   = "/var/cache/highwater/s3/bin" // see scripts/install-test-tools

	// The stale write comes first, because the holder's would restore a mark that was lost.
	staleIsRejected = "gets 412 through_proxy $STALE daily/a\n"
	holderWrites    = "gets 200 through_proxy $HOLDER daily/a\n"
	isConfirming    = "await 'highwater fence status $PROXY | grep \"the cluster confirms each token\"'\n"
)

// proxyReader follows proxyPage, with the functions of testdata/proxy.sh.
type proxyReader struct {
	*shell
	followed []string
}

// section runs the commands under a heading. It calls before, if set, ahead of each.
func (r *proxyReader) section(heading string, before func(command string)) {
	r.t.Helper()
	r.t.Log(heading)
	r.followed = append(r.followed, heading)
	r.follow(proxyPage, []string{heading}, func(_, command string) string {
		if before != nil {
			before(command)
		}
		return withoutPauses.Replace(command)
	})
}

// withoutPauses waits for the proxy's start and for the test's quarantine, instead of the page's times.
var withoutPauses = strings.NewReplacer("sleep 10 &&", "await", "sleep 60", "sleep 2")

// block returns the page's shell block that has a word.
func (r *proxyReader) block(word string) string { return testkit.BlockWith(r.t, proxyPage, "sh", word) }

func TestProxyProceduresKeepLateWritesOut(t *testing.T) {
	testkit.Requires(t, s3Tools+"/minio", "curl", "jq", "openssl", "prometheus", "promtool")
	t.Parallel()
	r := &proxyReader{shell: newMachines(t)}
	r.addRelease(testbin.Latest())
	r.setUpWithInit()
	r.must("start 1 2 3; await healthy 3; adopt; mkdir tools; ln -s " + s3Tools + `/{minio,mc} tools; PATH=$PWD/tools:$PATH
		. "$CHECKOUT/test/machines/manual/testdata/proxy.sh"`)
	r.must(testkit.BlockWith(t, "docs/guards/s3.md", "sh", "policy create") + r.block("PROXY=http:"))

	r.install()
	r.watch()
	for _, heading := range []string{"Restart", "Upgrade and roll back"} {
		r.must("before=$(pid_of proxy highwater-proxy); take_over")
		r.section(heading, nil)
		r.must(`[ "$(pid_of proxy highwater-proxy)" != "$before" ]; ` + staleIsRejected + holderWrites)
	}
	r.checkFailsForAWrongAPIKey()
	r.changeRule()
	r.rotateSecret()

	// From here on, the proxy serves TLS.
	r.must("new_proxy_machine\n" + r.block("--tls-cert") + r.block("PROXY=https:"))
	r.section("Replace the machine", nil)
	r.must(isConfirming + staleIsRejected + "await " + holderWrites)
	r.section("Watch", nil)

	r.must(`ssh proxy "systemctl stop highwater-proxy && rm -r /var/lib/highwater-fence"
		sed -i "s/ --authority [^']*//; /AUTHORITY/d" highwater-proxy/proxy.env`)
	r.section("Without `--authority`", nil)
	r.must("take_over; " + staleIsRejected + holderWrites)
	r.rollBackAndUpgrade()

	for _, b := range readBlocks(t, proxyPage) {
		if !slices.Contains(r.followed, b.Heading) {
			t.Errorf("no test runs the commands under %q", b.Heading)
		}
	}
}

// install replaces a proxy of the latest release, which has a mark and a unit of the operator's own.
func (r *proxyReader) install() {
	r.must(`machine install highwater-old.deb proxy; ssh proxy install -d -o nobody /srv/marks; start_by_hand /srv/marks
		earlier=$(highwater acquire exports/earlier); gets 200 through_proxy $earlier earlier/a`)
	r.section("Install", func(command string) {
		if strings.Contains(command, "dpkg ") {
			// A reader is slower than the nodes' reload of their API keys.
			r.must(`for n in 1 2 3; do
			  await curl -fsS --cacert cluster/certs/ca.crt --oauth2-bearer "$(< proxy-api-key)" https://10.0.0.$n:8400/v1/cluster
			done`)
			r.must(r.block("PROXY_ARGS='https") + `stop_by_hand
				printf '%s\n' SSL_CERT_FILE=/etc/highwater-proxy/ca.crt HIGHWATER_QUARANTINE=2s >> highwater-proxy/proxy.env`)
			r.section("Replace a proxy that you started yourself", nil)
		}
	})
	r.must(isConfirming + "take_over; await " + holderWrites + staleIsRejected + `gets 403 direct none
		highwater fence status $PROXY --resource exports/earlier | grep "^mark: *$earlier"
		[ "$(ssh proxy stat -c %U /var/lib/highwater-fence/guard.db)" = highwater-proxy ]
		ssh proxy test ! -e /var/lib/highwater`)
}

func (r *proxyReader) checkFailsForAWrongAPIKey() {
	r.must("cp highwater-proxy/proxy.env correct.env; sed -i '/^HIGHWATER_API_KEY=/s/$/x/' highwater-proxy/proxy.env")
	r.follow(proxyPage, []string{"Restart"}, func(_, command string) string {
		if strings.Contains(command, "fence status") {
			return command + "; [ $? = 1 ]"
		}
		return command
	})
	r.must("cp correct.env highwater-proxy/proxy.env")
	r.section("Restart", nil)
}

func (r *proxyReader) watch() {
	for _, heading := range []string{"Watch", "The proxy is down", "Marks cannot be saved"} {
		r.section(heading, nil)
	}
	check := regexp.MustCompile(`CMD, /bin/(.*)]`).FindStringSubmatch(testkit.BlockWith(r.t, proxyPage, "yaml", "healthcheck"))
	r.succeed("ssh proxy " + strings.ReplaceAll(check[1], ",", ""))

	metrics := r.run("curl -fsS $PROXY/.highwater/fence/metrics | tee metrics")
	r.succeed("promtool check metrics < metrics")
	page := testkit.Read(r.t, proxyPage)
	for _, name := range regexp.MustCompile(`highwater_proxy_\w+`).FindAllString(page+testkit.Read(r.t, "docs/prometheus/alerts.yml"), -1) {
		if !strings.Contains(metrics, "# TYPE "+name+" ") && !strings.Contains(name, "certificate") { // this proxy has no TLS
			r.t.Errorf("the manual names %s, which the proxy lacks", name)
		}
	}
	for _, match := range regexp.MustCompile(`(?:# TYPE |result=")(\w+)`).FindAllStringSubmatch(metrics, -1) {
		if !strings.Contains(page, "`"+match[1]) {
			r.t.Errorf("the metrics have %s, which %s lacks", match[1], proxyPage)
		}
	}
	r.must("cat > prometheus.yml <<END\nglobal: {scrape_interval: 1s}\n" + testkit.BlockWith(r.t, proxyPage, "yaml", "job_name") + `END
		prometheus --config.file=prometheus.yml --storage.tsdb.path=series --web.listen-address=127.0.0.1:9090 2> prometheus.log &
		await "promtool query instant http://127.0.0.1:9090 'highwater_proxy_ready == 1' | grep fence-proxy"
		kill $!`)
}

func (r *proxyReader) changeRule() {
	r.must(`old=$(highwater acquire exports/reports --ttl 1h); gets 200 through_proxy $old reports/eu/a
		sed -i /^HIGHWATER_RULE/d highwater-proxy/proxy.env
		cat >> highwater-proxy/proxy.env <<END` + "\n" + r.block("{region}") + "END")
	r.section("Restart", nil)
	r.must(holderWrites + `gets 412 through_proxy $old reports/eu/a
		await gets 200 through_proxy $(highwater acquire exports/reports/eu --ttl 1h) reports/eu/a`)
}

func (r *proxyReader) rotateSecret() {
	r.must("old=$(< proxy-secret); gets 200 direct $old")
	r.section("Rotate the secret", func(command string) {
		if !strings.Contains(command, "fence status") { // which waits for the proxy to start
			r.must(holderWrites + "gets 403 direct none")
		}
	})
	r.must(holderWrites + "gets 403 direct $old; gets 200 direct $(< proxy-secret)")
}

// rollBackAndUpgrade runs without --authority, so that only the marks reject the stale token.
func (r *proxyReader) rollBackAndUpgrade() {
	for _, deb := range []string{"highwater-old.deb", "highwater-linux-amd64.deb"} {
		r.must("before=$(ssh proxy highwater --version)")
		r.follow(proxyPage, []string{"Upgrade and roll back"}, func(_, command string) string {
			return withoutPauses.Replace(strings.ReplaceAll(command, "highwater-linux-amd64.deb", deb))
		})
		r.must(`[ "$(ssh proxy highwater --version)" != "$before" ]; ` + staleIsRejected + "take_over; await " + holderWrites)
	}
	r.must("machine halt proxy; machine boot proxy; await highwater fence status $PROXY\n" + staleIsRejected + "await " + holderWrites)
}
