package drill

import (
	"encoding/json"
	"errors"
	"io"
	"os"

	"github.com/spexio/spex/drill"
	"github.com/spexio/spex/internal/sys/atomicfile"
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

// writeFiles writes the files of --html and --history.
func (f *drillFlags) writeFiles(h *drill.History, final *drill.Final, v *drill.Verdict, r *drill.Report) error {
	var errs []error
	if f.history != "" {
		errs = append(errs, atomicfile.Write(f.history, 0o644, func(w io.Writer) error {
			return json.NewEncoder(w).Encode(struct {
				*drill.History
				Final *drill.Final `json:"final"`
			}{h, final})
		}))
	}
	if f.html != "" {
		marks := r.Marks()
		if r.Incomplete != "" {
			marks = append(marks, drill.Marking{Label: "THE DRILL COULD NOT FINISH AS REQUESTED", End: r.Duration})
		}
		out, err := os.Create(f.html)
		if err == nil {
			err = errors.Join(v.WriteHTML(out, marks...), out.Close())
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
