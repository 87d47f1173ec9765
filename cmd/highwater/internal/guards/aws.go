package guards

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

// s3Client connects as the AWS environment variables and profile say. The AWS SDK resolves the identity, because
// minio's credential chain ignores role_arn and moves on to another identity when one fails.
//
// sdkHTTP sends the SDK's requests; nil is its default client.
func s3Client(ctx context.Context, sdkHTTP config.HTTPClient) (*minio.Client, error) {
	env, err := config.NewEnvConfig()
	if err != nil {
		return nil, err
	}
	profile, err := loadProfile(ctx, env, sdkHTTP)
	var creds *credentials.Credentials
	if keys := env.Credentials; keys.HasKeys() { // keys in the environment take precedence, even over an invalid profile
		trim := strings.TrimSpace
		creds = credentials.NewStaticV4(trim(keys.AccessKeyID), trim(keys.SecretAccessKey), trim(keys.SessionToken))
		err = nil
	} else if err == nil {
		creds = credentials.New(sdkProvider{ctx, profile.Credentials})
		_, err = creds.GetWithContext(nil)
		lastResort := aws.IsCredentialsProvider(profile.Credentials, (*ec2rolecreds.Provider)(nil))
		if err != nil && lastResort && env.SharedConfigProfile == "" {
			creds, err = credentials.NewStaticV4("", "", ""), nil // nothing is configured: anonymous
		}
	}
	if err != nil {
		return nil, hint.With(fmt.Errorf("AWS profile %q: %w", cmp.Or(env.SharedConfigProfile, "default"), err),
			"check it with aws sts get-caller-identity; renew an SSO session with aws sso login")
	}

	u, err := url.Parse(s3Endpoint(ctx, profile))
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || strings.Trim(u.Path, "/") != "" {
		return nil, lease.BadRequest("AWS_ENDPOINT_URL_S3", "must be http://host:port or https://host:port")
	}
	// Without a region, minio looks up the bucket's region, which may differ from the profile's.
	client, err := minio.New(u.Host, &minio.Options{
		Creds: creds, Secure: u.Scheme == "https", Region: strings.TrimSpace(env.Region),
	})
	if err != nil {
		return nil, lease.BadRequest("AWS_ENDPOINT_URL_S3", "cannot be used: %v", err)
	}
	return client, nil
}

func s3Endpoint(ctx context.Context, profile aws.Config) string {
	var ofService string
	for _, source := range profile.ConfigSources {
		if shared, ok := source.(config.SharedConfig); ok {
			ofService, _, _ = shared.GetServiceBaseEndpoint(ctx, "S3")
		}
	}
	return strings.TrimSpace(cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"),
		ofService, aws.ToString(profile.BaseEndpoint), "https://s3.amazonaws.com"))
}

// loadProfile reads the shared AWS config and credentials files. The SDK silently skips a profile that follows a byte
// order mark, so such a file is decoded first. The SDK accepts only paths, so it gets the decoded text in a private
// temporary file.
func loadProfile(ctx context.Context, env config.EnvConfig, sdkHTTP config.HTTPClient) (aws.Config, error) {
	paths := []string{
		cmp.Or(env.SharedConfigFile, config.DefaultSharedConfigFilename()),
		cmp.Or(env.SharedCredentialsFile, config.DefaultSharedCredentialsFilename()),
	}
	for i, path := range paths {
		raw, _ := os.ReadFile(path) // ignore the error, because the config and credentials files are optional
		text, err := textfile.Decode(raw)
		if err != nil {
			return aws.Config{}, fmt.Errorf("%s: %w", path, err)
		}
		if bytes.Equal(text, bytes.ReplaceAll(raw, []byte("\r\n"), []byte("\n"))) {
			continue
		}
		dir, err := os.MkdirTemp("", "highwater-aws")
		if err != nil {
			return aws.Config{}, err
		}
		defer os.RemoveAll(dir)
		paths[i] = filepath.Join(dir, filepath.Base(path))
		if err := os.WriteFile(paths[i], text, 0o600); err != nil {
			return aws.Config{}, err
		}
	}
	return config.LoadDefaultConfig(ctx, config.WithDefaultRegion("us-east-1"), // STS needs a region
		config.WithSharedConfigFiles(paths[:1]), config.WithSharedCredentialsFiles(paths[1:]),
		config.WithHTTPClient(sdkHTTP))
}

// sdkProvider gives minio the SDK's credentials.
type sdkProvider struct {
	ctx    context.Context
	source aws.CredentialsProvider
}

// IsExpired always returns true, so that minio asks the SDK each time. The SDK caches and renews the credentials.
func (sdkProvider) IsExpired() bool { return true }

func (p sdkProvider) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return p.Retrieve()
}

func (p sdkProvider) Retrieve() (credentials.Value, error) {
	c, err := p.source.Retrieve(p.ctx)
	return credentials.Value{
		AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey, SessionToken: c.SessionToken,
		SignerType: credentials.SignatureV4,
	}, err
}
