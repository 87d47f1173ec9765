package guards

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/hint"
)

func TestMySQLTargetsAreParsedOrRefused(t *testing.T) {
	for target, want := range map[string]string{
		"mysql://root:p%40ss@db:3307/billing":            "root:p@ss@tcp(db:3307)/billing?timeout=10s",
		"mariadb://app@/billing?socket=/run/my sql.sock": "app@unix(/run/my sql.sock)/billing?timeout=10s",
		"mysql://[::1]/?timeout=2s&tls=preferred":        "tcp([::1]:3306)/?timeout=2s&tls=preferred",
		"mysql://":                     "tcp(localhost:3306)/?timeout=10s",
		"mysql://root:p@ss@db/billing": "root:p@ss@tcp(db:3306)/billing?timeout=10s",
		// What cannot be read.
		"mysql:billing":                  "mysql://USER:PASSWORD@HOST:PORT/DATABASE",
		"mysql://root:a/b@db/billing":    "%2F",
		"mysql://db/billing/more":        "mysql://USER:PASSWORD@HOST:PORT/DATABASE",
		"mysql://db/billing?socket=/run": "both a host and a socket",
		"mysql://db/billing?timeout=0s":  "timeout must be",
		"mysql://db/billing?tls=maybe":   "tls must be",
		"mysql://db/?tls-ca=nowhere.pem": "nowhere.pem",
		"mysql://db/?multiStatements=1":  `unknown parameter "multiStatements"`,
	} {
		config, err := mysqlConfig(target)
		got := ""
		if err != nil {
			got = err.Error() + hint.Of(err)
			if !strings.Contains(got, "TARGET") || strings.Contains(got, "a/b") {
				t.Errorf("%s: %s", target, got)
			}
		} else {
			got = config.FormatDSN()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", target, got, want)
		}
	}
}

func TestPasswordComesFromTheURLOrElseTheEnvironment(t *testing.T) {
	t.Setenv("MYSQL_PWD", "my@secret")
	t.Setenv("REDISCLI_AUTH", "redis@secret")
	for user, want := range map[string][2]string{
		"": {"my@secret", "redis@secret"}, "app@": {"my@secret", "redis@secret"}, "app:given@": {"given", "given"}, "app:@": {},
	} {
		if config, err := mysqlConfig("mysql://" + user + "db/billing"); err != nil || config.Passwd != want[0] {
			t.Errorf("mysql://%s: got %+v, %v, want the password %q", user, config, err, want[0])
		}
		if options, err := redisOptions("redis://" + user + "db"); err != nil || options.Password != want[1] {
			t.Errorf("redis://%s: got %+v, %v, want the password %q", user, options, err, want[1])
		}
	}
}
