package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spexio/spex/internal/sys/safefile"
)

// Store is where backups are: a directory, or a bucket. Names have slashes. It is safe for concurrent use.
type Store interface {
	// Write stores a file. The file has its name only once it is complete.
	Write(ctx context.Context, name string, fill func(io.Writer) error) error
	// Open returns an error that wraps fs.ErrNotExist if there is no such file.
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	// List lists the files below a folder, with their sizes. "" is the whole store.
	List(ctx context.Context, folder string) (map[string]int64, error)
	// Remove removes a file, if it is there.
	Remove(ctx context.Context, name string) error
	// String describes the place of a file to people.
	String(name string) string
}

// Dir is a Store in a directory.
type Dir string

// partial marks files that are being written.
const partial = ".partial"

// Write writes the file under another name, syncs it, and renames it.
func (d Dir) Write(_ context.Context, name string, fill func(io.Writer) error) (err error) {
	path := d.String(name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path+partial, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	err = fill(f)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(path+partial))
	}
	if err := os.Rename(path+partial, path); err != nil {
		return err
	}
	return errors.Join(syncDir(filepath.Dir(path)), syncDir(string(d))) // the folder may be new
}

// syncDir makes the names in a directory durable, if its file system can sync directories: that of a share perhaps cannot.
func syncDir(path string) error {
	err := safefile.SyncDir(path)
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL) {
		return nil
	}
	return err
}

// Open opens a file.
func (d Dir) Open(_ context.Context, name string) (io.ReadCloser, error) {
	return os.Open(d.String(name))
}

// List lists the files below a folder. The directory itself, a backup in it, and a file may be symbolic links. What
// cannot be read is left out, unless it is a backup: the root of a volume has lost+found.
func (d Dir) List(_ context.Context, folder string) (map[string]int64, error) {
	files := map[string]int64{}
	err := d.list(strings.TrimSuffix(folder, "/"), files)
	if errors.Is(err, fs.ErrNotExist) {
		if to, notLink := os.Readlink(d.String("")); notLink == nil && folder == "" {
			return nil, fmt.Errorf("%s is a link to %s, which does not exist: mount its volume, or create it", d, to)
		}
		return files, nil
	}
	return files, err
}

func (d Dir) list(folder string, files map[string]int64) error {
	entries, err := os.ReadDir(d.String(folder))
	if err != nil {
		return err
	}
	for _, entry := range entries {
		name := join(folder, entry.Name())
		_, ofBackup := timeOf(name + "/")
		info, err := os.Stat(d.String(name))
		switch {
		case err != nil:
		case !info.IsDir():
			files[name] = info.Size()
		case entry.IsDir() || ofBackup && folder == "": // other links may lead in circles
			err = d.list(name, files)
		}
		switch {
		case err == nil || !ofBackup || errors.Is(err, fs.ErrNotExist):
		case folder == "":
			// Another user may have taken this backup. It must neither stop new backups, nor be passed over in silence:
			// whoever opens the manifest gets the error.
			files[join(name, ManifestName)] = 0
		default:
			return err
		}
	}
	return nil
}

// Remove removes a file, if it is there, and its folder if that is empty then. Of a folder that is a symbolic link it
// removes only the link.
func (d Dir) Remove(_ context.Context, name string) error {
	if folder, _, inside := strings.Cut(name, "/"); inside {
		if _, err := os.Readlink(d.String(folder)); err == nil {
			return os.Remove(d.String(folder))
		}
	}
	if err := os.Remove(d.String(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if strings.Contains(name, "/") {
		_ = os.Remove(filepath.Dir(d.String(name))) // fails while there are other files
	}
	return nil
}

// String returns the path of a file.
func (d Dir) String(name string) string { return filepath.Join(string(d), filepath.FromSlash(name)) }
