package setup

import (
	"crypto/x509"
	"errors"
	"os"
	"slices"

	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/internal/hint"
)

// These are the steps of replacing the CA, in order. Each step can be repeated. Until Finish, the new CA's files are
// kept in a separate subdirectory.
const (
	Trust  = "trust"  // adds a new CA to the trusted ones
	Sign   = "sign"   // issues every certificate from the new CA
	Finish = "finish" // stops trusting the old CAs
)

// planRotation plans the changes that a step of a CA rotation makes in the CA's directory. These changes are written
// first, because the changes to the nodes' files depend on them.
func (u *Update) planRotation(step string) error {
	c := u.c
	begun := exists(c.path(certsDir, nextCADir))
	switch {
	case step == "", step == Finish && !begun:
		return nil
	case step == Sign && !begun:
		return errors.New("--rotate-ca trust must come first")
	}
	trusted, _, err := c.trustedCAs()
	if err != nil {
		return hint.With(err, caHint, c.path(certsDir))
	}
	next, err := u.nextCA(begun)
	if err != nil {
		return err
	}
	at := slices.IndexFunc(trusted, next.Equal)
	switch {
	case step == Trust && at < 0:
		u.trust("added the new CA", append(trusted, next)...)
	case step == Trust:
	case at < 0:
		return errors.New("--rotate-ca trust must come first")
	case step == Sign:
		key, err := os.ReadFile(c.path(certsDir, nextCADir, caKeyFile))
		if err != nil {
			return err
		}
		c.signer = c.path(certsDir, nextCADir)
		u.replace(file{path: c.path(certsDir, caKeyFile), content: string(key), what: "the new CA's key", format: tlsKeyFormat})
		u.trust("the new CA signs", slices.Insert(slices.Delete(trusted, at, at+1), 0, next)...)
	case at > 0:
		return errors.New("--rotate-ca sign must come first")
	default:
		u.trust("removed the old CA", next)
		u.rotated, u.Changes = true, append(u.Changes, Change{c.path(certsDir, nextCADir), "deleted"})
	}
	return nil
}

// nextCA returns the CA to which a rotation changes. It reads that CA if the rotation has begun, and otherwise
// generates it.
func (u *Update) nextCA(begun bool) (*x509.Certificate, error) {
	dir, path := u.c.path(certsDir, nextCADir), u.c.path(certsDir, nextCADir, caFile)
	if begun {
		next, err := certs.Read(path)
		if err != nil {
			return nil, err
		}
		return next[0], nil
	}
	pair, err := certs.NewCAPair(caDays)
	if err != nil {
		return nil, err
	}
	u.Changes = append(u.Changes, Change{dir, "new CA"})
	u.files = append(u.files, file{path: dir, entries: []file{
		{path: path, content: string(pair.Certificate), mode: 0o644},
		{path: u.c.path(certsDir, nextCADir, caKeyFile), content: string(pair.Key)},
	}})
	next, err := certs.Parse(path, pair.Certificate)
	if err != nil {
		return nil, err
	}
	return next[0], nil
}

// trust plans to replace the CA file with the given certificates. The first certificate is the CA that signs.
func (u *Update) trust(what string, all ...*x509.Certificate) {
	u.c.bundle = certs.Encode(all...)
	u.replace(file{path: u.c.path(certsDir, caFile), content: string(u.c.bundle), what: what, format: certificateFormat})
}
