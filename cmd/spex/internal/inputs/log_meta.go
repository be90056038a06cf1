package inputs

import (
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/logs/eventlog"
)

// MetaColumn reads a value of --meta or --data, which is COLUMN or KEY=COLUMN.
func MetaColumn(given string) eventlog.Meta {
	if key, column, named := strings.Cut(given, "="); named {
		return eventlog.Meta{Key: key, Column: column}
	}
	return eventlog.Meta{Column: given}
}

// namedColumns reads the values of --meta or --data.
func namedColumns(flag string, values []string) ([]eventlog.Meta, error) {
	var all []eventlog.Meta
	seen := make(map[string]bool)
	for _, given := range values {
		m := MetaColumn(given)
		switch {
		case m.Column == "" || strings.HasPrefix(given, "="):
			return nil, cli.Usagef("%s %q: give a column, or key=column", flag, given)
		case seen[m.Name()]:
			return nil, cli.Usagef("%s %q: another %s already has the key %q: give this one its own key, as in key=column", flag, given, flag, m.Name())
		}
		seen[m.Name()] = true
		all = append(all, m)
	}
	return all, nil
}
