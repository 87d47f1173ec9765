package redis

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strings"

	goredis "github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// fenceLua is a stored format: Verify compares it byte for byte. Before editing a released version, add its checksum
// to releasedCode.
//
//go:embed fence.lua
var fenceLua string

// releasedCode lists the earlier versions of fence.lua that still reject late writes. It maps the SHA-256 of each to a
// description of that version's defect.
var releasedCode = map[string]string{
	"f28a89ce914c20fddf31fb107dc15a3f6a3f7d80d20a73309ff741cb22957902": "rounds integer replies of 2^53 and above",
}

// ErrNotInstalled means that the server has no guard.
var ErrNotInstalled = hint.With(errors.New("the server has no guard"), "run highwater fence install TARGET")

const libraryPrefix = "fence_"

// library is the guard's Redis function library on one server. Its name contains the minimum mark, which makes
// replacing it a compare-and-swap. If another client has changed the minimum mark, deleting the library by its old name
// fails. Loading the new library then fails too, because two libraries cannot define the same function.
type library struct {
	name  string
	least lease.Token
	code  string
	// off is set after Uninstall, when the library only stores the minimum mark.
	off bool
}

// code returns the library's source for a minimum mark.
func code(least lease.Token) string {
	return strings.NewReplacer("name=fence_0", "name="+libraryPrefix+least.String(),
		"local least = '0'", "local least = '"+least.String()+"'").Replace(fenceLua)
}

// shortcoming describes what the library lacks, if it is the unmodified library of an earlier release. For any other
// code it returns "".
func (l *library) shortcoming() string {
	least, name := "local least = '"+l.least.String()+"'", "name="+l.name
	if !strings.Contains(l.code, least) { // the code enforces a different minimum mark from the one in its name
		return ""
	}
	source := strings.NewReplacer(name, "name=fence_0", least, "local least = '0'").Replace(l.code)
	return releasedCode[fmt.Sprintf("%x", sha256.Sum256([]byte(source)))]
}

// codeOff returns the source of the library that replaces the guard after Uninstall. It only stores the minimum mark.
func codeOff(least lease.Token) string {
	return fmt.Sprintf("#!lua name=%s%d\n"+
		"redis.register_function('fence_off', function() return redis.status_reply('%[2]d') end)\n", libraryPrefix, least)
}

// currentLibrary returns the guard's library on a server, or nil.
func currentLibrary(ctx context.Context, rdb *goredis.Client) (*library, error) {
	found, err := rdb.FunctionList(ctx, goredis.FunctionListQuery{LibraryNamePattern: libraryPrefix + "*",
		WithCode: true}).Result()
	if err != nil {
		return nil, err
	}
	for _, f := range found {
		number := strings.TrimPrefix(f.Name, libraryPrefix)
		least, err := lease.ParseToken("least", number)
		if err != nil && number != "0" {
			continue // an unrelated library
		}
		return &library{
			name: f.Name, least: least, code: f.Code,
			off: !slices.ContainsFunc(f.Functions, func(x goredis.Function) bool { return x.Name == "fence_exec" }),
		}, nil
	}
	return nil, nil
}

// replaceLibraries calls replace on every node.
func (d *deployment) replaceLibraries(ctx context.Context, next func(old *library) (string, error)) error {
	return d.change(func(n node) error { return replace(ctx, n.Client, next) })
}

// maxRaces limits the attempts at a change that conflicts with another client's.
const maxRaces = 10

// replace swaps a server's library for the source that next returns. next receives the current library, or nil, and
// returns "" to keep it.
func replace(ctx context.Context, rdb *goredis.Client, next func(old *library) (string, error)) error {
	var failed error
	for range maxRaces {
		lib, err := currentLibrary(ctx, rdb)
		if err != nil {
			return err
		}
		code, err := next(lib)
		if err != nil || code == "" || lib != nil && lib.code == code {
			return err
		}
		// Delete the old library and load the new one in one transaction. If another client has replaced the library
		// meanwhile, both commands fail and the loop starts over. The deletion fails because the old name no longer
		// exists, and the load because the other client's library already defines the same functions.
		var commands []goredis.Cmder
		commands, failed = rdb.TxPipelined(ctx, func(p goredis.Pipeliner) error {
			if lib != nil {
				p.FunctionDelete(ctx, lib.name)
			}
			p.FunctionLoad(ctx, code)
			return nil
		})
		if failed == nil {
			return nil
		}
		for _, c := range commands {
			if goredis.HasErrorPrefix(c.Err(), "NOPERM") { // report the denial; EXEC says only EXECABORT
				return c.Err()
			}
		}
	}
	return failed
}
