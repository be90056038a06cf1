package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/spexio/spex/internal/text/wording"
)

// Usage is the free and the total space of the file system that holds a directory, as far
// as a process without privileges can use it. TotalInodes is 0 if the file system does
// not count inodes, or if this platform does not report them.
type Usage struct {
	FreeBytes, TotalBytes   uint64
	FreeInodes, TotalInodes uint64
}

// String returns the usage as text for people.
func (u Usage) String() string {
	s := fmt.Sprintf("%s of %s free (%.1f %%)", wording.Bytes(u.FreeBytes), wording.Bytes(u.TotalBytes), percent(u.FreeBytes, u.TotalBytes))
	if u.TotalInodes > 0 {
		s += fmt.Sprintf(", %d of %d inodes free (%.1f %%)", u.FreeInodes, u.TotalInodes, percent(u.FreeInodes, u.TotalInodes))
	}
	return s
}

func percent(part, whole uint64) float64 {
	if whole == 0 {
		return 100
	}
	return 100 * float64(part) / float64(whole)
}

// DiskUsage measures the file system that holds dir.
func DiskUsage(dir string) (Usage, error) {
	disk, err := vfs.Default.GetDiskUsage(dir)
	if err != nil {
		return Usage{}, fmt.Errorf("measure the free space of %s: %w", dir, err)
	}
	// Like df, this counts blocks that are reserved for other users neither as free nor
	// as part of the total.
	u := Usage{FreeBytes: disk.AvailBytes, TotalBytes: disk.UsedBytes + disk.AvailBytes}
	if u.FreeInodes, u.TotalInodes, err = inodes(dir); err != nil {
		return Usage{}, fmt.Errorf("measure the free inodes of %s: %w", dir, err)
	}
	return u, nil
}

// OpenRoom is the greatest number of bytes on disk that opening a Store may need, apart
// from a little for each group. Pebble writes the former content of its memtables into
// tables before it begins a new log.
const OpenRoom = memTableCount*memTableSize + 4<<20

// reserveFile is the name of the file that HoldReserve creates.
const reserveFile = "reserve"

// HoldReserve reserves room on the disk: it creates a file of size bytes in dir. When the
// disk has too little room for the node to start, ReleaseReserve deletes the file. If the
// file exists already, HoldReserve leaves it as it is. The file has no other purpose, so
// an operator may delete it too.
func HoldReserve(dir string, size int64) (err error) {
	path := filepath.Join(dir, reserveFile)
	if there, err := exists(path); there || err != nil {
		return err
	}
	// The file has another name until it is whole: half a reserve does not help.
	tmp := path + tmpSuffix
	f, err := os.OpenFile(tmp, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	err = errors.Join(allocate(f, size), f.Close())
	if err == nil {
		err = os.Rename(tmp, path)
	}
	if err != nil {
		return fmt.Errorf("reserve %s in %s: %w", wording.Bytes(uint64(size)), dir, errors.Join(err, os.Remove(tmp)))
	}
	return nil
}

// ReleaseReserve deletes the reserve and reports whether there was one.
func ReleaseReserve(dir string) (released bool, err error) {
	// An interrupted HoldReserve may have left a temporary file.
	if err := os.Remove(filepath.Join(dir, reserveFile+tmpSuffix)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return false, err
	}
	err = os.Remove(filepath.Join(dir, reserveFile))
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// writeZeros fills a file with zeros, for systems that cannot allocate blocks
// otherwise. A sparse file would reserve nothing.
func writeZeros(f *os.File, size int64) error {
	zeros := make([]byte, 1<<20)
	for size > 0 {
		n, err := f.Write(zeros[:min(size, int64(len(zeros)))])
		if err != nil {
			return err
		}
		size -= int64(n)
	}
	return nil
}
