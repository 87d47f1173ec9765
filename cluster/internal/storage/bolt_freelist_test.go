package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/testkit"
)

// findFreelist returns the contents of a Bolt file, and the offset and the number of elements of its freelist.
func findFreelist(t testing.TB, path string) (contents []byte, at, count int) {
	t.Helper()
	db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true, PreLoadFreelist: true})
	testkit.Must(t, err)
	defer db.Close()
	testkit.Must(t, db.View(func(tx *bbolt.Tx) error {
		for id := 2; count == 0; id++ {
			page, err := tx.Page(id)
			if page == nil {
				return errors.Join(err, errors.New("no page is free"))
			}
			if page.Type == "freelist" {
				at, count = id*db.Info().PageSize, page.Count
			}
		}
		return nil
	}))
	contents, err = os.ReadFile(path)
	testkit.Must(t, err)
	return contents, at, count
}

func TestCorruptFreelistIsRefusedWithARemedy(t *testing.T) {
	for name, kind := range map[string]Kind{stableFile: WAL, filepath.Join(walDir, walMetaFile): WAL, boltLogFile: Bolt} {
		st := openTestStore(t, t.TempDir(), kind)
		markBootstrapped(t, st)
		appendEntries(t, st.Log, 1, 40, 1)
		testkit.Must(t, st.Close())
		path := filepath.Join(st.dir, name)
		contents, at, count := findFreelist(t, path)
		for bit := range 8 * (boltHeaderBytes + 8*count) {
			flipped := bytes.Clone(contents)
			flipped[at+bit/8] ^= 1 << (bit % 8)
			const countAt = 10 // a lower count only wastes pages
			shorter := bit/8 == countAt && flipped[at+countAt] < contents[at+countAt]
			if err := checkFreelist(bytes.NewReader(flipped), int64(len(flipped))); (err == nil) != shorter {
				t.Errorf("%s, bit %d: checkFreelist returned %v, want an error unless the list became shorter", name, bit, err)
			}
		}
		contents[at+boltHeaderBytes+1] ^= 1
		testkit.Must(t, os.WriteFile(path, contents, 0o600))
		_, err := openSmall(st.dir, kind)
		if !strings.Contains(fmt.Sprint(err), "freelist is corrupt") || !strings.Contains(hint.Of(err), "--join") {
			t.Errorf("%s: Open returned %v with the hint %q, want a corrupt freelist and the remedy", name, err, hint.Of(err))
		}
	}
}

// writeRandomly changes a Bolt file with small pages, and calls check with its contents after each transaction. One of
// these stores a value of the largest size, and the next deletes it.
func writeRandomly(t testing.TB, transactions, largest int, check func(contents []byte)) {
	path, random := filepath.Join(t.TempDir(), "db"), rand.New(rand.NewPCG(1, 2))
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: 256, NoSync: true})
	testkit.Must(t, err)
	defer db.Close()
	for i := range transactions {
		testkit.Must(t, db.Update(func(tx *bbolt.Tx) error {
			bucket, err := tx.CreateBucketIfNotExists(fmt.Append(nil, i/2%5))
			if err != nil {
				return err
			}
			key := func() []byte { return fmt.Append(nil, random.IntN(100)) }
			for range 10 {
				err = errors.Join(err, bucket.Put(key(), make([]byte, random.IntN(400))), bucket.Delete(key()))
			}
			if i == transactions-2 {
				return errors.Join(err, bucket.Put([]byte("largest"), make([]byte, largest)))
			}
			return errors.Join(err, bucket.Delete([]byte("largest")))
		}))
		contents, err := os.ReadFile(path)
		testkit.Must(t, err)
		check(contents)
	}
}

func TestIntactFreelistIsAccepted(t *testing.T) {
	const largest = 17 << 20 // frees more pages than a header can count
	writeRandomly(t, 60, largest, func(contents []byte) {
		testkit.Must(t, checkFreelist(bytes.NewReader(contents), int64(len(contents))))
	})
}

func FuzzCheckFreelist(f *testing.F) {
	writeRandomly(f, 2, 0, func(contents []byte) { f.Add(contents) })
	f.Fuzz(func(t *testing.T, contents []byte) {
		if checkFreelist(bytes.NewReader(contents), int64(len(contents))) != nil {
			return
		}
		grown := append(bytes.Clone(contents), make([]byte, 1024)...)
		if err := checkFreelist(bytes.NewReader(grown), int64(len(grown))); err != nil {
			t.Errorf("checkFreelist returned %v after an accepted file grew, want nil", err)
		}
	})
}
