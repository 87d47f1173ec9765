package manual

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// sabotage is a command that causes the faults that a shell cannot.
func sabotage() {
	var err error
	switch args := os.Args[2:]; os.Args[1] {
	case "log":
		err = alterLog(args[0], args[1], args[2])
	case "certificate":
		err = shortenCertificate(args[0], args[1], args[2])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// alterLog replaces text in an entry of a Bolt log and drops its checksum, as if memory had failed before the write.
func alterLog(path, old, new string) error {
	store, err := raftboltdb.NewBoltStore(path)
	if err != nil {
		return err
	}
	defer store.Close()
	for index := uint64(1); ; index++ {
		var entry raft.Log
		if err := store.GetLog(index, &entry); err != nil {
			return fmt.Errorf("no entry contains %q: %w", old, err)
		}
		if bytes.Contains(entry.Data, []byte(old)) {
			entry.Data, entry.Extensions = bytes.ReplaceAll(entry.Data, []byte(old), []byte(new)), nil
			return store.StoreLog(&entry)
		}
	}
}

// shortenCertificate reissues a certificate so that it expires just after a node has reloaded it.
func shortenCertificate(path, caCert, caKey string) error {
	ca, caErr := tls.LoadX509KeyPair(caCert, caKey)
	own, err := tls.LoadX509KeyPair(path, strings.TrimSuffix(path, ".crt")+".key")
	if err := errors.Join(caErr, err); err != nil {
		return err
	}
	own.Leaf.NotAfter = time.Now().Add(8 * time.Second)
	der, err := x509.CreateCertificate(rand.Reader, own.Leaf, ca.Leaf, own.Leaf.PublicKey, ca.PrivateKey)
	if err != nil {
		return err
	}
	return os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600)
}
