package storage

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
)

// boltMeta is the beginning of a meta page in bbolt v1.5.1, after the header.
type boltMeta struct {
	_, _, PageSize, _                     uint32
	Root, _, Freelist, Pages, Transaction uint64
}

// boltPage is the header of a page. Overflow counts the further pages that belong to it.
type boltPage struct {
	ID          uint64
	Type, Count uint16
	Overflow    uint32
}

// Constants of bbolt's file format.
const (
	boltHeaderBytes, boltElementBytes  = 16, 16
	boltBranch, boltLeaf, boltFreelist = 0x01, 0x02, 0x10 // types of page
	boltBucketFlag                     = 0x01             // set on an element of a leaf page that is a bucket
)

// boltFile reads a Bolt file and claims each page that it finds in use, in order to detect a page that is used twice.
type boltFile struct {
	io.ReaderAt
	pageSize uint64
	claimed  []bool // whether each page was found in use, by page ID
}

// checkFreelist rejects a Bolt file whose freelist has a page that is in use, repeated or missing. The list has no
// checksum, and Bolt trusts it, so a later write would panic or overwrite data. Bolt's own Tx.Check is no substitute,
// because it reads the memory map in a new goroutine, where a corrupt offset kills the process.
func checkFreelist(file io.ReaderAt, size int64) error {
	f := boltFile{ReaderAt: file}
	var meta, other boltMeta
	if err := f.read(boltHeaderBytes, &meta); err != nil {
		return err
	}
	f.pageSize = max(uint64(meta.PageSize), boltHeaderBytes)
	if err := f.read(f.pageSize+boltHeaderBytes, &other); err != nil {
		return err
	}
	if other.Transaction > meta.Transaction {
		meta = other
	}
	if meta.Freelist == math.MaxUint64 {
		return nil // no freelist is stored, so Bolt derives it from the tree
	}
	f.claimed = make([]bool, min(meta.Pages, uint64(size)/f.pageSize))
	if err := f.claimTree(meta.Root); err != nil {
		return fmt.Errorf("its tree is corrupt: %w", err)
	}
	if err := f.claimFreelist(meta.Freelist); err != nil {
		return fmt.Errorf("its freelist is corrupt: %w", err)
	}
	return nil
}

func (f *boltFile) read(at uint64, into any) error {
	return binary.Read(io.NewSectionReader(f, int64(at), math.MaxInt64), binary.NativeEndian, into)
}

func (f *boltFile) claim(id uint64) error {
	switch {
	case id < 2 || id >= uint64(len(f.claimed)): // the first two are the meta pages
		return fmt.Errorf("page %d is out of range", id)
	case f.claimed[id]:
		return fmt.Errorf("page %d is used twice", id)
	}
	f.claimed[id] = true
	return nil
}

// claimPage records a page and its overflow pages as used, and returns its header and the offset of its contents.
func (f *boltFile) claimPage(id uint64) (page boltPage, at uint64, err error) {
	if err = f.claim(id); err == nil {
		err = f.read(id*f.pageSize, &page)
	}
	if err == nil && page.ID != id {
		err = fmt.Errorf("page %d has the ID %d", id, page.ID)
	}
	for i := uint64(1); err == nil && i <= uint64(page.Overflow); i++ {
		err = f.claim(id + i)
	}
	return page, id*f.pageSize + boltHeaderBytes, err
}

// claimTree records a page and all pages below it as used.
func (f *boltFile) claimTree(id uint64) error {
	page, at, err := f.claimPage(id)
	if err != nil {
		return err
	}
	children, err := f.children(page, at)
	for i := 0; err == nil && i < len(children); i++ {
		err = f.claimTree(children[i])
	}
	return err
}

// children returns the pages below a branch, or the roots of the buckets in a leaf.
func (f *boltFile) children(page boltPage, at uint64) (ids []uint64, err error) {
	switch page.Type {
	case boltBranch:
		elements := make([]struct{ _, Child uint64 }, page.Count)
		err = f.read(at, elements)
		for _, e := range elements {
			ids = append(ids, e.Child)
		}
	case boltLeaf:
		elements := make([]struct{ Flags, KeyOffset, KeyBytes, _ uint32 }, page.Count)
		err = f.read(at, elements)
		for i, e := range elements {
			var root uint64 // 0 for a bucket that is stored in the leaf itself
			if err == nil && e.Flags&boltBucketFlag != 0 {
				err = f.read(at+uint64(i)*boltElementBytes+uint64(e.KeyOffset)+uint64(e.KeyBytes), &root)
			}
			if root != 0 {
				ids = append(ids, root)
			}
		}
	default:
		err = fmt.Errorf("page %d has the type %#x", page.ID, page.Type)
	}
	return ids, err
}

// claimFreelist marks as claimed both the pages that store the freelist and the free pages that it lists.
func (f *boltFile) claimFreelist(id uint64) error {
	page, at, err := f.claimPage(id)
	count := uint64(page.Count)
	if err == nil && count == math.MaxUint16 { // if the count does not fit the header, it precedes the list
		err = f.read(at, &count)
		at += 8
	}
	if err != nil {
		return err
	}
	if page.Type != boltFreelist || count > uint64(len(f.claimed)) {
		return fmt.Errorf("page %d has the type %#x and %d elements", id, page.Type, count)
	}
	free := make([]uint64, count)
	err = f.read(at, free)
	for i := 0; err == nil && i < len(free); i++ {
		err = f.claim(free[i])
	}
	return err
}
