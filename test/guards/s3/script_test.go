package s3_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
	"github.com/highwater/highwater/test/internal/s3test"
)

// TestCommandsManageTheGuard runs highwater fence, the built program, against a server.
func TestCommandsManageTheGuard(t *testing.T) {
	server := s3test.Start(t)
	server.Bucket(t, bucket)
	bin := filepath.Dir(testbin.Current(t))
	testscript.Run(t, testscript.Params{
		Dir:                 "testdata/script",
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup: func(env *testscript.Env) error {
			env.Setenv("PATH", bin+string(os.PathListSeparator)+os.Getenv("PATH"))
			env.Setenv("AWS_ENDPOINT_URL_S3", "http://"+server.Endpoint)
			env.Setenv("AWS_ACCESS_KEY_ID", s3test.AccessKey)
			env.Setenv("AWS_SECRET_ACCESS_KEY", s3test.SecretKey)
			env.Setenv("AWS_REGION", "us-east-1")
			env.Setenv("AWS_EC2_METADATA_DISABLED", "true")
			return nil
		},
	})
}

func environment(server *s3test.Server) []string {
	return []string{
		"AWS_ENDPOINT_URL_S3=http://" + server.Endpoint, "AWS_REGION=us-east-1", "AWS_EC2_METADATA_DISABLED=true",
		"AWS_ACCESS_KEY_ID=" + s3test.AccessKey, "AWS_SECRET_ACCESS_KEY=" + s3test.SecretKey,
	}
}

func TestLockSealRejectsOlderTokens(t *testing.T) {
	store, server := guarded(t)
	guardtest.CheckLockSeal(t, "s3://billing/guarded", environment(server), store)
}
