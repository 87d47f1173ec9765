package main

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/alecthomas/kong"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/setting"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/internal/keyfile"
	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

// retryFor is how long a command retries when no node responds. It is shorter than the client's default, because a user
// is waiting.
const retryFor = 2 * time.Second

// endpointFlags is embedded by every command that calls a cluster.
type endpointFlags struct {
	Endpoints setting.URLs `default:"http://127.0.0.1:8400" help:"Comma-separated base URLs of the nodes or their load balancer."`
	clientTLSFlags
}

// clientFlags is embedded by a command that only calls a cluster and prints the result. Its Run method can take the
// *client.Client as a parameter.
type clientFlags struct {
	endpointFlags
	printFlags
}

// bindClient creates the client and makes it available to the command's Run method. The function execute calls it just
// before Run. It is not a kong hook, because kong would report a hook's error as a usage error.
func (f clientFlags) bindClient(command *kong.Context) error {
	c, err := f.client()
	command.Bind(c)
	return err
}

// clientTLSFlags configure how a command verifies the nodes and authenticates itself.
type clientTLSFlags struct {
	TLSCA   string `name:"tls-ca" placeholder:"FILE" help:"CA bundle that verifies the nodes. Default: the system roots."`
	TLSCert string `name:"tls-cert" placeholder:"FILE" help:"Client certificate, for mutual TLS."`
	TLSKey  string `name:"tls-key" placeholder:"FILE" help:"TLS key of the client certificate."`
}

func (f clientTLSFlags) files() setting.TLSFiles {
	flags := [3]string{"--tls-cert", "--tls-key", "--tls-ca"}
	return setting.TLSFiles{Cert: f.TLSCert, Key: f.TLSKey, CA: f.TLSCA, Flags: flags}
}

func (f clientTLSFlags) load() (*tls.Config, error) {
	files := f.files()
	if !slices.ContainsFunc([]string{f.TLSCert, f.TLSKey, f.TLSCA}, isPipe) {
		return files.Load()
	}
	config, err := readOnce(f, files.Load)
	return config.Clone(), err
}

// apiKey returns the API key from HIGHWATER_API_KEY, or from a pipe that HIGHWATER_API_KEY_FILE names. It returns "" if
// there is no key, or if the key is in an ordinary file, which the client reads and reloads itself.
func apiKey() (string, error) {
	path := keyfile.FromEnvironment()
	if setting.APIKey() != "" || !isPipe(path) {
		return setting.APIKey(), nil
	}
	file, err := readOnce(path, func() (*keyfile.File, error) { return keyfile.Open(keyfile.Variable, path) })
	if err != nil {
		return "", err
	}
	return file.Key(), nil
}

// config returns the client's configuration.
func (f endpointFlags) config() (client.Config, error) {
	config, err := f.load()
	key, keyErr := apiKey()
	return client.Config{
		Endpoints: f.Endpoints, APIKey: key, TLS: config, GetTLS: f.files().Follow(config), RetryFor: retryFor,
	}, cmp.Or(err, keyErr)
}

func (f endpointFlags) client() (*client.Client, error) {
	config, err := f.config()
	if err != nil {
		return nil, err
	}
	return client.New(config)
}

func (f endpointFlags) nodes() survey.Endpoints {
	return survey.Endpoints{URLs: f.Endpoints, Config: f.config}
}

// tokenArg is a token on the command line.
type tokenArg lease.Token

// UnmarshalText parses a token. kong adds the flag's or argument's name to any error.
func (t *tokenArg) UnmarshalText(text []byte) error {
	parsed, err := lease.ParseToken("token", textfile.CleanSetting(string(text)))
	if err != nil {
		return fmt.Errorf("must be an integer from 1 to %d, not %q", lease.MaxToken, text)
	}
	*t = tokenArg(parsed)
	return nil
}

// floorArg is a token floor on the command line. Zero stands for "auto".
type floorArg lease.Token

// UnmarshalText parses a floor. kong adds the flag's name to any error.
func (f *floorArg) UnmarshalText(text []byte) error {
	if string(text) == "auto" {
		*f = 0
		return nil
	}
	parsed, err := lease.ParseToken("token", textfile.CleanSetting(string(text)))
	if err != nil {
		return fmt.Errorf("must be auto or an integer from 1 to %d, not %q", lease.MaxToken, text)
	}
	*f = floorArg(parsed)
	return nil
}

// checkName validates a name. It accepts an empty name, because kong reports a missing argument after Validate.
func checkName(argument, name string) error {
	if name == "" {
		return nil
	}
	return lease.CheckName(argument, name)
}

// checkRange validates an integer flag.
func checkRange(flag string, n, least, most int) error {
	if n < least || n > most {
		return lease.BadRequest(flag, "must be an integer from %d to %d, not %d", least, most, n)
	}
	return nil
}

// collect returns all elements of a listing.
func collect[T any](listing iter.Seq2[T, error]) (all []T, _ error) {
	for one, err := range listing {
		if err != nil {
			return nil, err
		}
		all = append(all, one)
	}
	return all, nil
}
