package mysql

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"time"
)

// replaced lists the bodies that a version changed, with the SHA-256 that each had until then, with the default lock
// timeout.
var replaced = map[string]struct {
	version  int
	checksum string
}{
	"settings_update":   {3, "43e2d9afd423d0d97d0085d7c6c4c706e505dc96fc47f4f5dea564834e9f420b"},
	"high_water_update": {3, "45fd71eff23d9b91dbc16aa9bd37e9f0f66ad5485c648da23731b7290f842834"},
	"admit":             {3, "924b6a4c44a534e1c314adf473da54bebb1c6f7350cc8e73f03098b755402612"},
	"enter":             {3, "97cd4371efb35838d1ad15c25c9d45439ff41b11c359279cb53fe4705af44b0a"},
	"begin_maintenance": {3, "600234cb509f0117303c17201efc6aca1e5d7a6a84ef49bf13e9f167f4f5b632"},
	"take_slot":         {4, "d6e63ff88865e724096f81328426592cd5a7ff541f89e6efad3a14c9955198aa"},
	"announce":          {4, "fd4f32844ede8e3ff54e18410118754329413acc60f02dd219ce1a12e7187288"},
	"evict":             {4, "77f3a40b3843db38a107104ccf276508a639e1f760180fe4c8fa178f97a9c8ac"},
	"check_row":         {4, "07f33d8686b7354cf68c35db872db044772fbb64494e56227e3f14657f37ed48"},
	"may_insert":        {4, "95fa42532fc408055fb17422fe1aebcfb1165228f711d0f33a0990d00a8a8813"},
}

// expected returns the shared objects of an intact guard of the given version. An object of an earlier version is
// known only by its checksum, so its body is taken from have if it matches.
func (d dialect) expected(installed int, lockTimeout time.Duration, have []object) (want []object) {
	statements := d.schema(lockTimeout)
	switch installed {
	case 1:
		statements = d.parse(lockTimeout, strings.Replace(tablesSQL, " AND OLD.xa <> -1", "", 1), claimsSQL, rowsSQL)
	case 2:
		statements = d.parse(lockTimeout, tablesSQL, claimsSQL, rowsSQL, exemptionsSQL)
	}
	timeout := func(d time.Duration) string { return fmt.Sprintf("innodb_lock_wait_timeout = %d;", int(d.Seconds())) }
	earlier := map[string]string{} // bodies by checksum
	for _, o := range have {
		body := strings.Replace(o.body, timeout(lockTimeout), timeout(DefaultLockTimeout), 1)
		earlier[fmt.Sprintf("%x", sha256.Sum256([]byte(body)))] = o.body
	}
	for _, s := range statements {
		if s.creates == nil {
			continue
		}
		o := *s.creates
		if r := replaced[o.name]; installed < r.version {
			o.body = earlier[r.checksum]
		}
		want = append(want, o)
	}
	return want
}
