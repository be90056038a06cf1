package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/internal/feature"
)

const (
	// ManifestName is the file that makes a folder a whole backup.
	ManifestName = "manifest.json"
	// format is the version of the layout of a whole backup: its manifest names slots. A backup from before shards could
	// split has formatNumbered, with the shards 1 to N.
	format         = 2
	formatNumbered = 1
	// formatPartial is for a backup that lacks shards, so that earlier releases refuse it.
	formatPartial = 3
	// maxManifestBytes bounds what is read of a damaged manifest.
	maxManifestBytes = 64 << 20
	// stamp is the form of the names of backups. Machines that begin at the same second do not share a folder.
	stamp = "20060102T150405.000000Z"
)

// Manifest describes a backup. Earlier releases verify the checksums of a later format. So each format keeps the types of these
// fields, names all its files in Files, and computes Checksum in the same way.
type Manifest struct {
	Format int `json:"format"`
	// Name is the name of the backup's folder when it was taken.
	Name string `json:"name"`
	// ClusterID and ClusterName are those of the cluster that the backup comes from.
	ClusterID   string `json:"cluster_id"`
	ClusterName string `json:"cluster_name"`
	// BeganAt is when the backup began: it has everything that was acknowledged before.
	BeganAt time.Time `json:"began_at"`
	EndedAt time.Time `json:"ended_at"`
	// FeatureLevel is the level of the cluster: a restore needs a release that knows it.
	FeatureLevel uint32 `json:"feature_level"`
	Instances    uint64 `json:"instances"`
	// Digest is a hash of all identifiers with their histories and requests. It does not depend on shards.
	Digest Digest `json:"digest"`
	// Files has the shards in the order of their slots, and the catalog at last.
	Files []File `json:"files"`
	// Missing has the shards that a partial backup lacks.
	Missing []Missing `json:"missing,omitempty"`
	// Checksum is the SHA-256 of the manifest without it.
	Checksum string `json:"checksum"`
}

// File is the snapshot of a shard, or of the catalog.
type File struct {
	Name string `json:"name"`
	// Shard is 0 for the catalog.
	Shard  uint32 `json:"shard"`
	Bytes  int64  `json:"bytes"`
	SHA256 string `json:"sha256"`
	// Slots is nil for the catalog, and in format 1.
	Slots *Slots `json:"slots,omitempty"`
}

// Missing is a shard that did not respond when a partial backup was taken.
type Missing struct {
	Shard uint32 `json:"shard"`
	Slots Slots  `json:"slots"`
}

// Bytes returns the size of all snapshots.
func (m *Manifest) Bytes() (n int64) {
	for _, f := range m.Files {
		n += f.Bytes
	}
	return n
}

// encode returns the only valid form of a manifest.
func (m Manifest) encode() ([]byte, error) {
	m.Checksum = ""
	body, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(body)
	m.Checksum = hex.EncodeToString(sum[:])
	body, err = json.MarshalIndent(m, "", "  ")
	return append(body, '\n'), err
}

// hasChecksum reports whether an encoded manifest has a checksum. It works on the bytes, so it also covers unknown fields.
func hasChecksum(data []byte, checksum string) bool {
	body, ended := bytes.CutSuffix(data, []byte("\n"))
	body = bytes.Replace(body, []byte(`"`+checksum+`"`), []byte(`""`), 1)
	sum := sha256.Sum256(body)
	return ended && hex.EncodeToString(sum[:]) == checksum
}

// decodeManifest accepts only what encode returns. It returns an undamaged manifest of a later release together with
// feature.ErrNewerBackup.
func decodeManifest(data []byte) (*Manifest, error) {
	m := &Manifest{}
	if err := json.Unmarshal(data, m); err != nil {
		return nil, fmt.Errorf("it is no manifest: %w", err)
	}
	if !hasChecksum(data, m.Checksum) {
		return nil, errors.New("it is damaged: its bytes do not have the checksum that it names")
	}
	if m.Format < formatNumbered || len(m.Files) < 2 {
		return nil, errors.New("it does not describe a backup")
	}
	if m.Format > formatPartial {
		return m, fmt.Errorf("it has the format %d, and this release knows formats up to %d: %w", m.Format, formatPartial, feature.ErrNewerBackup)
	}
	again, err := m.encode()
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(again, data) {
		return m, fmt.Errorf("it has fields that this release does not know: %w", feature.ErrNewerBackup)
	}
	has := map[uint32]bool{}
	for i, f := range m.Files {
		if want := fileName(f.Shard); f.Name != want {
			return nil, fmt.Errorf("it has the file %q in place of %q", f.Name, want)
		}
		if has[f.Shard] || (f.Shard == 0) != (i == len(m.Files)-1) {
			return nil, fmt.Errorf("it has the file %q twice, or in the wrong place", f.Name)
		}
		has[f.Shard] = true
	}
	return m, nil
}

func fileName(shard uint32) string {
	if shard == 0 {
		return "catalog.snapshot"
	}
	return fmt.Sprintf("shard-%04d.snapshot", shard)
}

// ReadManifest reads the manifest of a backup, and returns its SHA-256 too. For a backup that needs a later release, it returns
// an error, and the fields that this release knows.
func ReadManifest(ctx context.Context, s Store, name string) (m *Manifest, sum [sha256.Size]byte, err error) {
	if m, sum, err = readManifest(ctx, s, name); err == nil && m.FeatureLevel > feature.Newest {
		return m, [sha256.Size]byte{}, fmt.Errorf("%s is of a cluster with feature level %d, and this release knows levels up to %d: %w",
			s.String(name), m.FeatureLevel, feature.Newest, feature.ErrNewerBackup)
	}
	return m, sum, err
}

// unusableError is about a manifest that is missing or makes no sense, unlike one that the store fails to deliver.
type unusableError struct{ error }

func (e unusableError) Unwrap() error { return e.error }

// readManifest is ReadManifest for any feature level.
func readManifest(ctx context.Context, s Store, name string) (m *Manifest, sum [sha256.Size]byte, err error) {
	path := join(name, ManifestName)
	r, err := s.Open(ctx, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, sum, unusableError{fmt.Errorf("%s has no %s: it is no backup, or one that was not completed", s.String(name), ManifestName)}
	} else if err != nil {
		return nil, sum, err
	}
	defer r.Close()
	data, err := io.ReadAll(io.LimitReader(r, maxManifestBytes))
	if err != nil {
		return nil, sum, fmt.Errorf("read %s: %w", s.String(path), err)
	}
	if m, err = decodeManifest(data); err != nil {
		return m, sum, unusableError{fmt.Errorf("%s: %w", s.String(path), err)}
	}
	return m, sha256.Sum256(data), nil
}

func join(folder, name string) string {
	if folder == "" {
		return name
	}
	return folder + "/" + name
}

// Names lists the whole backups of a store, the oldest first.
func Names(ctx context.Context, s Store) ([]string, error) {
	files, err := s.List(ctx, "")
	return wholeIn(files), err
}

func wholeIn(files map[string]int64) (names []string) {
	for file := range files {
		if folder, rest, _ := strings.Cut(file, "/"); rest == ManifestName {
			if _, ok := timeOf(file); ok {
				names = append(names, folder)
			}
		}
	}
	slices.Sort(names)
	return names
}

// timeOf returns the time in the name of the backup that a file belongs to.
func timeOf(file string) (time.Time, bool) {
	folder, _, inside := strings.Cut(file, "/")
	at, err := time.Parse("20060102T150405Z", folder) // with or without parts of a second
	return at, inside && err == nil
}
