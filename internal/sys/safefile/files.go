package safefile

import "os"

// Files has the functions with which a package reads and replaces its small files. Tests use other
// functions, which fail or crash at each step.
type Files struct {
	// Read returns the content of a file, or an error that is fs.ErrNotExist.
	Read func(path string) ([]byte, error)
	// Write replaces a file whole. Once it has returned nil the content survives a
	// crash; after an error the file has either the old or the new content.
	Write func(path string, data []byte) error
}

// OSFiles returns Files for the real file system. Only the owner of a file that Write has written
// may read it.
func OSFiles() Files {
	return Files{
		Read:  os.ReadFile,
		Write: func(path string, data []byte) error { return WriteFile(path, data, 0o600) },
	}
}
