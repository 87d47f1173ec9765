package server

import (
	"github.com/hashicorp/go-hclog"
)

// Check returns why a node with these settings would not start, or would not work. It opens no port, takes no lock and
// writes nothing, so the node may be running.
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
