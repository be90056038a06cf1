package attach

import (
	"context"
	"fmt"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/draft/attach"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/postgres"
	"github.com/spexio/spex/internal/ingest/source"
)

// writeTrim writes the SQL that takes back what a mapping does not need, if there is any. It returns the sentence that says so, or "".
func writeTrim(ctx context.Context, a *cli.App, w attach.Watch, dir *attach.Dir, text []byte) (string, error) {
	m, err := mapping.Parse(dir.Mapping(), text)
	if err != nil {
		return "", err
	}
	from, err := m.Open(source.Options{ReadOnly: true, Getenv: a.Env, Log: w.Log})
	if err != nil {
		return "", err
	}
	trim, err := from.(postgres.Trimmer).Trim(ctx)
	if err != nil || trim.SQL == "" {
		return "", err
	}
	note := fmt.Sprintf("Run %s: it takes back what no rule needs of %s.", dir.Trim(), shortList(trim.Tables))
	return note, dir.Write(dir.Trim(), []byte(trim.SQL+"\n"))
}
