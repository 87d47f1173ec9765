package main

import (
	"os"
	"strings"
	"testing"
)

func TestUpdateLeavesNoSecretWorldReadable(t *testing.T) {
	t.Parallel()
	d := newClusterDir(t, onLoopback(t, 1), onLoopback(t, 2))
	d.update("", "--forget=n2", "--yes")
	for _, args := range [][]string{nil, {"--name=new.localhost"}} {
		for name := range filesBelow(t, d.dir) {
			must(t, os.Chmod(d.path(name), 0o664))
		}
		must(t, os.Chmod(d.path("keys"), 0o640))
		if printed := d.update("now has mode 0660", args...); !strings.Contains(printed, "never commit") {
			t.Errorf("the update printed\n%s\nwant a warning against committing secrets", printed)
		}
		for name := range filesBelow(t, d.dir) {
			want := os.FileMode(0o660)
			if name == "keys" {
				want = 0o640
			} else if strings.HasSuffix(name, ".crt") || name == ".init.lock" {
				want = 0o664
			}
			info, err := os.Stat(d.path(name))
			must(t, err)
			if info.Mode() != want {
				t.Errorf("after an update with %q, %s has mode %v, want %v", args, name, info.Mode(), want)
			}
		}
	}
}

func TestUpdateRefusesEncryptedFilesAndRepairsEmptyOnes(t *testing.T) {
	t.Parallel()
	d := newClusterDir(t, onLoopback(t, 1))
	for _, name := range []string{"operator.env", "n1/keys", "n1/n1.key", "n1/ca.crt"} {
		for _, encrypted := range []string{
			"$ANSIBLE_VAULT;1.1;AES256\n3862353461\n",
			"\x00GITCRYPT\x00\x8f\nx=\x01",
			"-----BEGIN AGE ENCRYPTED FILE-----\nYWdlLW==\n-----END AGE ENCRYPTED FILE-----\n",
			"-----BEGIN EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n",
			"{\n\t\"data\": \"ENC[AES256_GCM,data:YWd=,type:str]\"\n}\n",
		} {
			must(t, os.WriteFile(d.path(name), []byte(encrypted), 0o600))
			d.unchanged(exitFailed, "delete the file to get a new one", "--update")
		}
		for _, empty := range []string{"", "\ufeff\r\n# only a comment\r\n"} {
			must(t, os.WriteFile(d.path(name), []byte(empty), 0o600))
			d.update(d.path(name) + ": ")
		}
	}
	for _, name := range []string{"operator.env", "n1/highwater.env"} {
		d.edit(name, `hwk_\S+`, "ENC[AES256_GCM,data:YWd=,type:str]")
		d.unchanged(exitFailed, "delete its line to get a new one", "--update")
		d.edit(name, `.*ENC\[.*`, "")
		d.update("Issued a new")
	}
}
