//go:build slow

package buckets

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/testkit"
)

const (
	lock      = "highwater lock exports/daily --seal http://proxy:8080 -- "
	awsDirect = "AWS_CA_BUNDLE=certs/ca.crt aws --endpoint-url https://store:9000 "
	viaProxy  = "http_proxy=http://fence:$FENCING_TOKEN@proxy:8080 "
	aws       = viaProxy + "aws --endpoint-url http://store:9000 "
	rclone    = viaProxy + "rclone --s3-endpoint http://store:9000 --s3-no-check-bucket "

	bulkDelete = `s3api delete-objects --bucket exports --delete "Objects=[{Key=daily/a/kept}]"`
)

// stale returns the job of a lock command, with a token that has been superseded.
func stale(command string) string {
	_, job, _ := strings.Cut(command, " -- ")
	if _, rest, found := strings.Cut(command, "--fence-proxy "); found {
		job = "http_proxy=" + strings.Replace(strings.Fields(rest)[0], "//", "//fence:1@", 1) + " " + job
	}
	return "FENCING_TOKEN=1 " + job
}

func withTLS(text string) string {
	return strings.NewReplacer("http://proxy:8080", "https://proxy:8080 --tls-ca proxy-certs/ca.crt",
		"http://fence", "https://fence", "rclone ", "rclone --ca-cert proxy-certs/ca.crt ").Replace(text)
}

func TestPolicyClosesTheDirectPath(t *testing.T) {
	s := newSite(t)
	check := "AWS_CA_BUNDLE=certs/ca.crt " + testkit.BlockWith(t, page, "sh", "direct-write")
	kept := s.generate(t, "out", map[string]int{"a/kept": 10})
	s.run(t, awsDirect+"s3 sync out s3://exports/daily/")
	// The page warns that a bucket policy does not suffice.
	must(t, s.admin.SetBucketPolicy(t.Context(), "exports", `{"Version": "2012-10-17", "Statement": [
		{"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::exports/*"}]}`))
	s.run(t, check)

	s.run(t, testkit.BlockWith(t, page, "sh", "policy create"))
	s.fails(t, "AccessDenied", check)
	for _, write := range []string{
		"s3 rm s3://exports/daily/a/kept",
		"s3api delete-object --bucket exports --key daily/a/kept --version-id null",
		"s3api copy-object --bucket exports --key daily/a/kept --copy-source exports/direct-write",
		"s3api create-multipart-upload --bucket exports --key daily/a/kept",
	} {
		s.fails(t, "AccessDenied", awsDirect+write)
	}
	if out := s.run(t, awsDirect+bulkDelete); !strings.Contains(out, "AccessDenied") {
		t.Errorf("a direct bulk delete printed %s, want AccessDenied", out)
	}
	s.wantObjects(t, kept)
}

func TestToolsWriteOnlyWithTheCurrentToken(t *testing.T) {
	s := newGuardedSite(t)
	sizes := map[string]int{
		"empty": 0, "streamed": 200 << 10, "multipart": 20 << 20,
		"t/at=2027-01-01 10%3A00/a": 1, "a+b;c?d#e&f,(é)'*[1]~@$!.": 2, " Inc./x ": 3,
	}
	for _, tool := range []string{"s3 sync", "rclone"} {
		for _, secure := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s TLS %v", tool, secure), func(t *testing.T) {
				command, flags := testkit.BlockWith(t, page, "sh", tool), ""
				if secure {
					command, flags = withTLS(command), tlsFlags
				}
				proxy := s.startProxy(t, flags)
				s.emptyBucket(t)
				current := s.generate(t, "out", sizes)
				s.run(t, command)
				s.generate(t, "out", map[string]int{"empty": 5, "streamed": 201 << 10, "multipart": 21 << 20})
				s.fails(t, "412", "RCLONE_RETRIES=1 RCLONE_LOW_LEVEL_RETRIES=1 "+stale(command))
				s.wantObjects(t, current)
				proxy.AwaitOutput(t, "code=stale-token", 1)
			})
		}
	}
}

func TestSDKsWriteOnlyWithTheCurrentToken(t *testing.T) {
	s := newGuardedSite(t)
	s.startProxy(t, "")
	s.writePrograms(t)
	for name, job := range map[string]string{
		"boto3": "python put.py", "Node.js": "node put.mjs", "Java": "java -cp '" + tools + "/s3-java/*' Put.java",
	} {
		t.Run(name, func(t *testing.T) {
			var current map[string][]byte
			for _, size := range []int{100, 5 << 20} { // SDKs send Expect with a large body
				current = s.generate(t, "out", map[string]int{"report.csv": size})
				s.run(t, lock+job)
				s.wantObjects(t, current)
			}
			s.generate(t, "out", map[string]int{"report.csv": 100})
			s.fails(t, "412", stale(lock+job))
			s.wantObjects(t, current)
		})
	}
}

// writePrograms completes the page's examples, so that they upload out/report.csv.
func (s *site) writePrograms(t *testing.T) {
	s.write(t, "put.py", []byte(`import os
token, report = os.environ["FENCING_TOKEN"], open("out/report.csv", "rb").read()
`+testkit.BlockWith(t, page, "python", "boto3")))
	s.run(t, "ln -s "+tools+"/s3-node/node_modules .")
	s.write(t, "put.mjs", []byte(`import { readFileSync } from "node:fs";
		const token = process.env.FENCING_TOKEN, report = readFileSync("out/report.csv");
		`+testkit.BlockWith(t, page, "js", "S3Client")))
	s.write(t, "Put.java", []byte(`import java.net.URI;
		import java.nio.file.*;
		import software.amazon.awssdk.core.sync.RequestBody;
		import software.amazon.awssdk.http.apache5.*;
		import software.amazon.awssdk.services.s3.S3Client;
		class Put { public static void main(String[] args) throws Exception {
		long token = Long.parseLong(System.getenv("FENCING_TOKEN"));
		byte[] report = Files.readAllBytes(Path.of("out/report.csv"));
		`+testkit.BlockWith(t, page, "java", "S3Client")+"}}"))
}

func TestMetadataReadsAsItWasWritten(t *testing.T) {
	s := newGuardedSite(t)
	s.startProxy(t, "", authority, "")
	s.run(t, "FENCING_TOKEN=1; "+aws+"s3api put-object --bucket exports --key daily/a --metadata mtime=7")
	if got := s.run(t, "FENCING_TOKEN=1; "+aws+"s3api head-object --bucket exports --key daily/a --query Metadata.mtime"); got != `"7"` {
		t.Errorf(`head-object gave the metadata %s, want "7"`, got)
	}
}

func TestBulkDeleteNeedsTheLeaseOfItsKeys(t *testing.T) {
	s := newGuardedSite(t)
	kept := s.generate(t, "out", map[string]int{"a/kept": 10})
	for name, edits := range map[string][]string{
		"a lease on each prefix": nil,
		"the flags of v0.12.0":   {authority, "--rule '* /exports => exports/daily'", "--s3", "--literal-paths"},
	} {
		t.Run(name, func(t *testing.T) {
			s.startProxy(t, "", edits...)
			s.run(t, testkit.BlockWith(t, page, "sh", "rclone"))
			s.fails(t, "412", "FENCING_TOKEN=1; "+aws+bulkDelete)
			s.wantObjects(t, kept)
			s.run(t, lock+"sh -c '"+aws+bulkDelete+"'")
			if left := s.run(t, "mc ls --recursive admin/exports"); left != "" {
				t.Errorf("the holder's bulk delete left %s, want nothing", left)
			}
		})
	}
}

func TestVerifyFailsWhileTheDirectPathIsOpen(t *testing.T) {
	s := newGuardedSite(t)
	s.startProxy(t, "")
	verify := "export AWS_CA_BUNDLE=certs/ca.crt\n" + testkit.BlockWith(t, page, "sh", "paths.json")
	s.run(t, verify)
	s.run(t, "mc admin policy detach admin only-through-proxy --user exporter")
	s.fails(t, "not all expectations hold", verify)
}

func TestRefusedConditionalWritesFailNoOtherWrite(t *testing.T) {
	s := newGuardedSite(t)
	s.startProxy(t, "")
	s.write(t, "race.py", []byte(`import boto3, botocore.config, concurrent.futures
s3 = boto3.client("s3", endpoint_url="http://store:9000", config=botocore.config.Config(retries={"total_max_attempts": 1}))
def put(i):
    try:
        s3.put_object(Bucket="exports", Key=f"daily/{i % 2 * i}", **({} if i % 2 else {"IfNoneMatch": "*"}))
        return "ok"
    except s3.exceptions.ClientError as error:
        return error.response["Error"]["Code"]
print(*sorted(set(concurrent.futures.ThreadPoolExecutor(8).map(put, range(3000)))))`))
	got := s.run(t, "highwater lock exports/daily --fence-proxy http://proxy:8080 -- python race.py")
	if status := s.run(t, "highwater fence status http://proxy:8080"); got != "PreconditionFailed ok" || strings.Contains(status, "reached: quarantine") {
		t.Errorf("the writes ended with %q, want only PreconditionFailed and ok, and no quarantine:\n%s", got, status)
	}
}

// MinIO locks an object during a PUT, so the two PUTs of the check take turns.
func TestPackagesGuardAcceptsMinIO(t *testing.T) {
	newSite(t).run(t, `export AWS_ENDPOINT_URL_S3=https://store:9000
		highwater fence install s3://exports/guarded; highwater fence verify s3://exports/guarded`)
}

func TestSuccessorOfARealToolWaitsForNoQuarantine(t *testing.T) {
	s := newGuardedSite(t)
	for tool := range uploaders {
		for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
			t.Run(tool+" "+unix.SignalName(signal), func(t *testing.T) { testTakeover(t, s, tool, signal) })
		}
	}
}

func TestPurgeCannotReachAnotherLeasesKeys(t *testing.T) {
	s := newGuardedSite(t)
	s.startProxy(t, "--rule '* /exports/daily/eu/{key...} => exports/daily/eu'")
	kept := s.generate(t, "out", map[string]int{"eu/kept": 10, "old/a": 10})
	s.run(t, "mc cp --recursive out/ admin/exports/daily/")
	const purge = "highwater lock exports/daily --fence-proxy http://proxy:8080 -- mc rm --force --purge job/exports/daily/"
	s.fails(t, "ERROR", purge)
	s.fails(t, "ERROR", purge+"eu")
	s.wantObjects(t, kept)
	s.run(t, purge+"old")
	if left := s.run(t, "mc ls --recursive admin/exports"); strings.Contains(left, "old/a") {
		t.Errorf("the holder's purge of its own prefix left %s, want only eu/kept", left)
	}
}

func TestRefusedLargeConditionalWritesCauseNoQuarantine(t *testing.T) {
	s := newGuardedSite(t)
	s.startProxy(t, "")
	// Unlike boto3, this sends the body without waiting for 100 Continue.
	s.write(t, "put.py", []byte(`import boto3, botocore.config
s3 = boto3.client("s3", endpoint_url="http://store:9000", config=botocore.config.Config(retries={"total_max_attempts": 1}))
s3.meta.events.register("before-send.s3.PutObject", lambda request, **_: request.headers.pop("Expect", None) and None)
for _ in range(200):
    try:
        s3.put_object(Bucket="exports", Key="daily/a", Body=bytes(1 << 20), IfNoneMatch="*")
    except (s3.exceptions.ClientError, botocore.exceptions.ConnectionClosedError):
        pass`))
	s.run(t, "highwater lock exports/daily --fence-proxy http://proxy:8080 -- python put.py")
	metrics := s.run(t, "curl -fsS http://proxy:8080/.highwater/fence/metrics")
	if !strings.Contains(metrics, `write_responses_total{class="4xx"} 199`) || !strings.Contains(metrics, `{limit="quarantine"} 0`) {
		t.Errorf("the metrics are\n%s\nwant 199 refusals and no quarantine", metrics)
	}
}

func TestToolsSendTheNameOfTheirLease(t *testing.T) {
	s := newGuardedSite(t)
	proxy := s.startProxy(t, "", authority, "")
	s.write(t, "put.py", []byte(`import boto3, sys
boto3.client("s3", endpoint_url="http://store:9000").upload_file("out/a", "exports", sys.argv[1][len("exports/"):])`))
	s.generate(t, "out", map[string]int{"a": 10})
	name := "exports/é:@" + strings.Repeat("n", 200)
	for i, tool := range []string{
		"aws --endpoint-url http://store:9000 s3 cp out/a s3://",
		"rclone --s3-endpoint http://store:9000 --s3-no-check-bucket --retries 1 --low-level-retries 1 copyto --ignore-times out/a store:",
		"mc cp out/a job/",
		"python put.py ",
	} {
		job := "highwater lock " + name + " --fence-proxy http://proxy:8080 -- " + tool
		s.run(t, job+name+"/a")
		s.fails(t, "", job+fmt.Sprintf("exports/other%d/a", i))
		proxy.AwaitOutput(t, fmt.Sprintf("needs the lease exports/other%d, but token", i), 1)
	}
}
