package guards

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestPortForwardNamesTheServiceOfATarget(t *testing.T) {
	for text, want := range map[string]string{
		"postgres://app:secret@db/shop":               "locks svc/db 5432:5432",
		"postgresql://db.shop:6432/shop":              "shop svc/db 6432:6432",
		"postgres:///shop?host=db.shop.svc&port=5433": "shop svc/db 5433:5433",
		"mysql://db.shop.svc.cluster.local/shop":      "shop svc/db 3306:3306",
		"redis://cache-0.cache.shop.svc":              "shop pod/cache-0 6379:6379",
		"https://proxy":                               "locks svc/proxy 8443:443",
		"postgres://192.0.2.1/shop":                   "locks svc/NAME 5432:5432",
		"postgres://db.example.com/shop":              "locks svc/NAME 5432:5432",
		"postgres:///shop?host=$(id)":                 "locks svc/NAME 5432:5432",
		"s3://bucket/prefix":                          "",
		"sqlite:shop.db":                              "",
	} {
		var target Target
		testkit.Must(t, target.UnmarshalText([]byte(text)))
		if want != "" {
			want = "kubectl port-forward --namespace " + want
		}
		if got, _ := target.PortForward("locks"); got != want {
			t.Errorf("PortForward for %s = %q, want %q", text, got, want)
		}
	}
}
