package drill

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"io"
	"os"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/sys/safefile"
)

// checkWritable returns an error if a file cannot be written. It runs before anything is broken.
func (f *drillFlags) checkWritable() error {
	for _, name := range []string{f.history, f.html} {
		if name == "" {
			continue
		}
		file, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY, 0o644)
		if err != nil {
			return err
		}
		if err := file.Close(); err != nil {
			return err
		}
	}
	return nil
}

// publish prints the report, and writes the page of --html. failure is why the drill has not passed, or nil.
func (f *drillFlags) publish(a *cli.App, r *drill.Report, g gates, failure error) error {
	text := func(w io.Writer) { writeResult(w, r, g, failure) }
	document := drillReport(r)
	document.OK, document.Lost, document.NotJudged = failure == nil, g.lost, cli.Optional(strings.Join(g.notJudged, " "))
	return errors.Join(a.Emit(document, func(w io.Writer, _ cli.Painter) { text(w) }), f.writePage(r, text))
}

// writePage writes the file of --html: the picture of the faults and of the drill's own calls, and below it the report for people.
func (f *drillFlags) writePage(r *drill.Report, text func(io.Writer)) error {
	if f.html == "" {
		return nil
	}
	var picture bytes.Buffer
	err := cmp.Or(r.Verdict, &drill.Verdict{}).WriteHTML(&picture, r.Marks()...)
	if err != nil {
		return err
	}
	var report strings.Builder
	text(&report)
	// The picture has no such tag in its data, since JSON escapes "<".
	section := fmt.Sprintf("<pre style=\"margin: 1em; white-space: pre-wrap\">%s</pre></body>", html.EscapeString(report.String()))
	return os.WriteFile(f.html, bytes.Replace(picture.Bytes(), []byte("</body>"), []byte(section), 1), 0o666)
}

// writeHistory writes the file of --history.
func (f *drillFlags) writeHistory(h *drill.History, final *drill.Final) error {
	if f.history == "" {
		return nil
	}
	return safefile.Write(f.history, 0o644, func(w io.Writer) error {
		return json.NewEncoder(w).Encode(struct {
			*drill.History
			Final *drill.Final `json:"final"`
		}{h, final})
	})
}
