package specfile

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/spexio/spex/internal/spec"
)

func TestReadStopsJustPastTheLimit(t *testing.T) {
	file := filepath.Join(t.TempDir(), "s.yaml")
	if err := errors.Join(os.WriteFile(file, nil, 0o600), os.Truncate(file, 2*spec.MaxDocumentBytes)); err != nil {
		t.Fatal(err)
	}
	if data, err := Read(file); len(data) != spec.MaxDocumentBytes+1 || err != nil {
		t.Errorf("%d bytes, %v", len(data), err)
	}
}
