//go:build slow

package buckets

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// The settings are those in the table of docs/guards/http.md.
func TestSealsInOtherLanguagesCanTrustTheProxy(t *testing.T) {
	s := newGuardedSite(t)
	s.startProxy(t, tlsFlags, authority, "")
	s.write(t, "seal.py", []byte(`import highwater
with highwater.Client() as client, client.hold("exports/python", seal="https://proxy:8080"):
    pass`))
	s.write(t, "seal.mjs", []byte(`await fetch("https://proxy:8080/.highwater/fence/seal",
		{ method: "POST", headers: { "Fencing-Token": "7", "Fencing-Resource": "node" } });`))
	s.write(t, "Seal.java", []byte(`import java.net.http.*;
		class Seal { public static void main(String[] args) throws Exception {
		var seal = HttpRequest.newBuilder(java.net.URI.create("https://proxy:8080/.highwater/fence/seal"))
			.headers("Fencing-Token", "7", "Fencing-Resource", "java").POST(HttpRequest.BodyPublishers.noBody());
		HttpClient.newHttpClient().send(seal.build(), HttpResponse.BodyHandlers.discarding());
		}}`))
	s.run(t, "keytool -importcert -noprompt -file proxy-certs/ca.crt -keystore trust -storepass password")
	python := "PYTHONPATH=" + testkit.Path("clients/python/src") + " " + tools + "/python/bin/python -B "
	for program, setting := range map[string]string{
		python + "seal.py": "SSL_CERT_FILE=proxy-certs/ca.crt",
		"node seal.mjs":    "NODE_EXTRA_CA_CERTS=proxy-certs/ca.crt",
		"java Seal.java":   "JDK_JAVA_OPTIONS='-Djavax.net.ssl.trustStore=trust -Djavax.net.ssl.trustStorePassword=password'",
	} {
		s.fails(t, "certificat", program)
		s.run(t, setting+" "+program)
	}
	if status := s.run(t, "highwater fence status https://proxy:8080 --tls-ca proxy-certs/ca.crt"); !strings.Contains(status, "marks: 3,") {
		t.Errorf("status printed %s, want 3 marks", status)
	}
}

// If this fails after an update of the tools, the page's warning is outdated.
func TestOnlyRcloneVerifiesTheProxysCertificate(t *testing.T) {
	s := newGuardedSite(t)
	s.startProxy(t, tlsFlags, authority, "")
	s.writePrograms(t)
	s.generate(t, "out", map[string]int{"report.csv": 1})
	s.run(t, "export FENCING_TOKEN=1 AWS_CA_BUNDLE=certs/ca.crt; sed s,http://fence,https://fence, put.py | python; "+
		withTLS(aws)+"s3 ls exports")
	s.fails(t, "unknown authority", "http_proxy=https://fence:1@proxy:8080 "+
		"rclone --s3-endpoint http://store:9000 --low-level-retries 1 ls store:exports")
}
