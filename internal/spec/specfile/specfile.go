// Package specfile reads the document of a specification. It stops one byte past spec.MaxDocumentBytes, so
// that spec.Parse refuses a larger file without all of it in memory.
package specfile

import (
	"io"
	"os"

	"github.com/spexio/spex/internal/spec"
)

// ReadAll reads a document from r.
func ReadAll(r io.Reader) ([]byte, error) {
	return io.ReadAll(io.LimitReader(r, spec.MaxDocumentBytes+1))
}

// Read reads the document in a file.
func Read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return ReadAll(f)
}
