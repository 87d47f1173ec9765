package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/alecthomas/kong"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/setting"
	"github.com/highwater/highwater/internal/clientenv"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// proxyAuthority has the flags with which a proxy asks the cluster to confirm tokens. They differ from endpointFlags,
// because an operator's HIGHWATER_ENDPOINTS must not turn confirmation on.
type proxyAuthority struct {
	Authority   authorityURLs `placeholder:"URLS" help:"Comma-separated URLs of the cluster, which must then confirm that each token holds its resource's lease."`
	AuthorityCA string        `name:"authority-ca" placeholder:"FILE" help:"CA bundle that verifies the nodes. Default: HIGHWATER_TLS_CA, or the system roots."`
	NoAuthority bool          `help:"Allow a new state directory without --authority. If the directory replaces a lost one, stale tokens then pass. --authority overrides this flag."`
}

// authorityURLs is the value of --authority. It must not be empty, so that an unset shell variable does not remove the
// protection.
type authorityURLs setting.URLs

// Decode is called by kong.
func (l *authorityURLs) Decode(ctx *kong.DecodeContext) error {
	if err := (*setting.URLs)(l).Decode(ctx); err != nil || len(*l) > 0 {
		return err
	}
	return errors.New("must name at least one URL like https://n1:8400; to use none, remove the setting")
}

// checkNewState refuses to create a proxy's state directory unless --authority or --no-authority is given. A missing
// directory may mean that the marks were lost, and the proxy would then accept stale tokens. So the user must either
// let the cluster confirm tokens, or accept that risk.
func (a proxyAuthority) checkNewState(dir string) error {
	if len(a.Authority) > 0 || a.NoAuthority || !isNewState(dir) {
		return nil
	}
	return hint.With(lease.BadRequest("--authority", "is required, or else --no-authority, because the state directory %s is new", dir),
		"--authority takes the nodes' URLs, and lets the cluster confirm each token; --no-authority (HIGHWATER_NO_AUTHORITY=true) "+
			"accepts that a lost state directory, a wrong lease or a made-up token removes the protection; "+
			"if this proxy has run before, check --state-dir, and see docs/operate/proxy.md#replace-the-machine")
}

func isNewState(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "guard.db"))
	return errors.Is(err, fs.ErrNotExist)
}

// connect returns a client with the credentials of the environment.
func (a proxyAuthority) connect() (*client.Client, error) {
	names := [3]string{"HIGHWATER_TLS_CERT", "HIGHWATER_TLS_KEY", "HIGHWATER_TLS_CA"}
	files := setting.TLSFiles{
		Cert: clientenv.Get(names[0]), Key: clientenv.Get(names[1]), CA: clientenv.Get(names[2]), Flags: names,
	}
	if a.AuthorityCA != "" {
		files.CA, files.Flags[2] = a.AuthorityCA, "--authority-ca"
	}
	loaded, err := files.Load()
	if err != nil {
		return nil, err
	}
	key, err := apiKey()
	if err != nil {
		return nil, err
	}
	c, err := client.New(client.Config{Endpoints: a.Authority, APIKey: key, TLS: loaded, GetTLS: files.Follow(loaded)})
	if bad, ok := errors.AsType[*lease.Error](err); ok && bad.Field == "endpoints" {
		bad.Field = "--authority"
	}
	return c, err
}
