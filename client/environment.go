package client

import (
	"cmp"

	"github.com/highwater/highwater/internal/clientenv"
)

// ConfigFromEnv returns the settings in the environment variables that the command line and the other clients read:
//
//   - HIGHWATER_ENDPOINTS, separated by commas or white space. The default is http://127.0.0.1:8400.
//   - HIGHWATER_API_KEY. Without it, [New] reads the file that HIGHWATER_API_KEY_FILE names.
//   - HIGHWATER_TLS_CA, HIGHWATER_TLS_CERT and HIGHWATER_TLS_KEY, which name PEM files. They set both TLS and GetTLS, so
//     that the files are read again for each new connection. To change TLS afterwards, also set GetTLS to nil.
//
// An empty variable counts as unset. ConfigFromEnv fails if a PEM file is invalid; [New] checks the other settings.
func ConfigFromEnv() (Config, error) {
	config := Config{Endpoints: []string{"http://127.0.0.1:8400"}, APIKey: clientenv.APIKey()}
	if list := clientenv.Get("HIGHWATER_ENDPOINTS"); list != "" {
		config.Endpoints = clientenv.SplitURLs(list)
	}
	names := [3]string{"HIGHWATER_TLS_CERT", "HIGHWATER_TLS_KEY", "HIGHWATER_TLS_CA"}
	files := clientenv.TLSFiles{
		Cert: clientenv.Get(names[0]), Key: clientenv.Get(names[1]), CA: clientenv.Get(names[2]), Flags: names,
	}
	if cmp.Or(files.Cert, files.Key, files.CA) == "" {
		return config, nil
	}
	loaded, err := files.Load()
	if err != nil {
		return Config{}, err
	}
	config.TLS, config.GetTLS = loaded, files.Follow(loaded)
	return config, nil
}
