package server

import (
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/cmd/highwater/internal/setting"
	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/keyfile"
)

// Check returns an error if a node with these settings would not start, or would not work. It opens no port, takes no
// lock and writes nothing, so the node may be running.
func (s *Config) Check() error {
	config, err := s.clusterConfig()
	if err != nil {
		return err
	}
	config.Logger = hclog.NewNullLogger()
	check := restartCheck{config: s}
	if check.sources, err = s.loadTLS(&config, new(apiConfig)); err != nil {
		return err
	}
	if err := check.check(); err != nil {
		return err
	}
	return config.CheckDataDir()
}

// JoinKeyWarning says why members with this node's auth file would not let the node join, or returns "". The result
// is only a warning, because a node that has its data does not join again. Call JoinKeyWarning after Check.
func (s *Config) JoinKeyWarning() string {
	if len(s.Join) == 0 || s.AuthFile == "" {
		return ""
	}
	keys, err := auth.Open(s.AuthFile)
	if err != nil {
		return err.Error()
	}
	secret, source := setting.APIKey(), "HIGHWATER_API_KEY"
	if path := keyfile.FromEnvironment(); secret == "" && path != "" {
		file, err := keyfile.Open(keyfile.Variable, path)
		if err != nil {
			return err.Error()
		}
		secret, source = file.Key(), keyfile.Variable
	}
	const effect = ", so this node could not join a cluster with the same keys"
	switch key := keys.Find(secret); {
	case secret == "":
		return "neither HIGHWATER_API_KEY nor " + keyfile.Variable + " gives a join key" + effect
	case key == nil && strings.Count(secret, ".") >= 2:
		// The join key looks like a JSON Web Token, which cannot be verified without the network, so do not warn.
		return ""
	case key == nil:
		return "--auth-file refuses the join key in " + source + effect
	case !key.May(auth.Admin, "*"):
		return "--auth-file does not give admin:* to the join key in " + source + effect
	}
	return ""
}
