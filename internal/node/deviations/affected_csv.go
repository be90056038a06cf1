package deviations

import (
	"encoding/csv"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/internal/text/safetext"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var csvHeader = []string{"instance", "state", "time", "findings", "seq", "action", "service", "release", "replica", "trace_id", "transaction", "likely_race", "meta", "data"}

// affectedCSV returns a row for each instance. Metadata and data are JSON objects, so that all pages have the same columns.
func affectedCSV(list []*spexv1.AffectedInstance, withHeader bool) string {
	var rows [][]string
	if withHeader {
		rows = append(rows, csvHeader)
	}
	for _, a := range list {
		sender := a.Step.GetSender()
		seq := ""
		if a.Step != nil {
			seq = strconv.FormatUint(a.Step.Seq, 10)
		}
		row := []string{
			a.Id, a.State, a.Time.AsTime().Format(time.RFC3339Nano), strconv.FormatUint(a.Findings, 10), seq, a.Step.GetAction(),
			sender.GetService(), sender.GetRelease(), sender.GetReplica(), a.Step.GetTraceId(), a.Step.GetTransaction().GetId(),
			strconv.FormatBool(a.Race != nil), jsonCell(a.Meta), jsonCell(a.Step.GetData()),
		}
		for i, cell := range row {
			row[i] = safetext.Cell(cell)
		}
		rows = append(rows, row)
	}
	var text strings.Builder
	_ = csv.NewWriter(&text).WriteAll(rows) // a builder never fails
	return text.String()
}

func jsonCell(fields map[string]string) string {
	if len(fields) == 0 {
		return ""
	}
	text, _ := json.Marshal(fields) // never fails
	return string(text)
}
