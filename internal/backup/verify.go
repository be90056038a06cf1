package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/feature"
)

// Verify checks a backup: each byte of it, that no file is missing or foreign, that it has each slot exactly once, and that
// the machines can load all states. It keeps no instances in memory.
//
// In a backup that needs a later release, Verify checks only the sizes and checksums. If they hold, it returns the manifest
// together with the error of ReadManifest. With any other error, the manifest is nil.
func Verify(ctx context.Context, s Store, name string, progress Progress) (*Manifest, error) {
	m, _, err := ReadManifest(ctx, s, name)
	if errors.Is(err, feature.ErrNewerBackup) {
		if failed := m.checkSums(ctx, s, name, progress); failed != nil {
			return nil, failed
		}
		return m, err
	}
	if err != nil {
		return nil, err
	}
	foreign, err := m.checkSizes(ctx, s, name)
	if err != nil {
		return nil, err
	}
	for file := range foreign {
		return nil, fmt.Errorf("%s does not belong to the backup: remove it", s.String(file))
	}
	slots, err := m.newCover(ctx, s, name)
	if err != nil {
		return nil, err
	}
	var seen anyTally
	for _, f := range m.Files {
		err := openFile(ctx, s, name, f, progress, func(r io.Reader) error {
			if f.Shard == 0 {
				return catalog.New().Restore(r)
			}
			var load trialLoad
			return load.end(slots.scanFile(r, f, visitor{one: seen.add, other: load.begin, raw: load.record}))
		})
		if err != nil {
			return nil, err
		}
	}
	if err := slots.checkBackup(s, name); err != nil {
		return nil, err
	}
	if !seen.fits(m) {
		return nil, fmt.Errorf("%s has %d instances with the digest %s, but its manifest names %d with %s", s.String(name), seen.instances, seen.digest, m.Instances, m.Digest)
	}
	return m, nil
}

// checkSizes checks that each file of a backup is there, and has its size. It returns the other files of the folder.
func (m *Manifest) checkSizes(ctx context.Context, s Store, name string) (foreign map[string]int64, err error) {
	there, err := s.List(ctx, name)
	if err != nil {
		return nil, err
	}
	for _, f := range m.Files {
		size, ok := there[join(name, f.Name)]
		switch {
		case !ok:
			return nil, fmt.Errorf("%s is missing", s.String(join(name, f.Name)))
		case size != f.Bytes:
			return nil, fmt.Errorf("%s has %d bytes instead of %d", s.String(join(name, f.Name)), size, f.Bytes)
		}
		delete(there, join(name, f.Name))
	}
	delete(there, join(name, ManifestName))
	return there, nil
}

// checkSums checks the size and the SHA-256 of each file of a backup. It ignores other files: a later release may know them.
func (m *Manifest) checkSums(ctx context.Context, s Store, name string, progress Progress) error {
	if _, err := m.checkSizes(ctx, s, name); err != nil {
		return err
	}
	anyContent := func(io.Reader) error { return nil }
	for _, f := range m.Files {
		if err := openFile(ctx, s, name, f, progress, anyContent); err != nil {
			return err
		}
	}
	return nil
}

// openFile has use read a file of a backup, and then checks the SHA-256 of all that the file has. Errors
// name the file.
func openFile(ctx context.Context, s Store, name string, f File, progress Progress, use func(io.Reader) error) error {
	r, err := s.Open(ctx, join(name, f.Name))
	if err != nil {
		return err
	}
	defer r.Close()
	if err := f.read(ctx, r, progress, use); err != nil {
		return fmt.Errorf("%s: %w", s.String(join(name, f.Name)), err)
	}
	return nil
}

func (f File) read(ctx context.Context, r io.Reader, progress Progress, use func(io.Reader) error) error {
	sum := sha256.New()
	counted := io.TeeReader(r, io.MultiWriter(sum, writer(func(part []byte) (int, error) {
		progress(len(part))
		return len(part), ctx.Err()
	})))
	err := use(counted)
	// The file is damaged if its checksum differs, whatever use has made of it.
	if _, failed := io.Copy(io.Discard, counted); failed != nil {
		return failed
	}
	if got := hex.EncodeToString(sum.Sum(nil)); !strings.EqualFold(got, f.SHA256) {
		return fmt.Errorf("it is damaged: its SHA-256 is %s instead of %s", got, f.SHA256)
	}
	return err
}
