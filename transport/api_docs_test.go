package transport

import (
	"fmt"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/spexio/spex/internal/node/api"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func apiPage(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("../docs/api.md")
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

// TestPageNamesEveryReasonWithItsCode compares the table of errors with the code.
func TestPageNamesEveryReasonWithItsCode(t *testing.T) {
	page, err := os.ReadFile("../docs/cli/errors.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := make(map[string]string)
	for _, m := range regexp.MustCompile("(?m)^\\| `([A-Z_]+)` \\| `([A-Z_]+)` \\| ").FindAllStringSubmatch(string(page), -1) {
		rows[m[1]] = m[2]
	}
	for n, name := range typesv1.Reason_name {
		if n == 0 {
			continue
		}
		var listed codes.Code
		row := rows[strings.TrimPrefix(name, "REASON_")]
		if err := listed.UnmarshalJSON([]byte(fmt.Sprintf("%q", row))); err != nil || listed != api.CodeOf(typesv1.Reason(n)) {
			t.Errorf("%s is listed with %q, and travels as %v", name, row, api.CodeOf(typesv1.Reason(n)))
		}
		delete(rows, strings.TrimPrefix(name, "REASON_"))
	}
	if len(rows) != 0 {
		t.Errorf("the page lists what does not exist: %v", rows)
	}
}

// TestPageNamesEveryService compares the table of services with the schema.
func TestPageNamesEveryService(t *testing.T) {
	page, services := apiPage(t), 0
	protoregistry.GlobalFiles.RangeFilesByPackage("spex.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			services++
			row := fmt.Sprintf("| `%s` | [%s](../proto/%s) |", file.Services().Get(i).Name(), path.Base(file.Path()), file.Path())
			if !strings.Contains(page, row) {
				t.Errorf("missing: %s", row)
			}
		}
		return true
	})
	if listed := strings.Count(page, "Service` | ["); listed != services {
		t.Errorf("the page lists %d services, the schema has %d", listed, services)
	}
}

// TestPageNamesTheDeadlines compares the times on the page with the constants.
func TestPageNamesTheDeadlines(t *testing.T) {
	page := apiPage(t)
	for _, want := range []string{
		fmt.Sprintf("A call without one gets %d s. The node ends calls after %d s", DefaultRequestTimeout/time.Second, DefaultMaxTimeout/time.Second),
		fmt.Sprintf("%d min, whatever", DefaultMaxSealTimeout/time.Minute),
		fmt.Sprintf("come every %d s", keepaliveMinTime/time.Second),
	} {
		if !strings.Contains(page, want) {
			t.Errorf("missing: %s", want)
		}
	}
}
