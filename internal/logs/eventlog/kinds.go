package eventlog

import (
	"bytes"
	"fmt"
	"strings"
)

// foreign is a kind of file that is not read. Its message names the kind, and the way out.
type foreign struct{ begins, is, hint string }

// foreignKinds lists the kinds by their first bytes.
var foreignKinds = []foreign{
	{"version https://git-lfs.github.com/spec/", "is a Git LFS pointer, not the file itself", "run `git lfs pull` to get the file"},
	{"PAR1", "is a Parquet file", "write it as CSV, for example with pandas: read_parquet(...).to_csv(...)"},
	{"ARROW1", "is an Arrow (Feather) file", "write it as CSV, for example with pandas: read_feather(...).to_csv(...)"},
	{"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", "is an old Excel workbook (.xls), or one with a password",
		"open it in a spreadsheet program and save it as .xlsx without a password, or as CSV UTF-8"},
	{"%PDF-", "is a PDF document", "export the table itself, as CSV"},
	{"SQLite format 3\x00", "is an SQLite database", "export the table as CSV, for example with: sqlite3 -csv -header FILE 'SELECT ...'"},
	{"\xfd7zXZ\x00", "is packed with xz", "unpack it with: xz -d"},
	{"\x28\xb5\x2f\xfd", "is packed with zstd", "unpack it with: zstd -d"},
	{"7z\xbc\xaf\x27\x1c", "is a 7-Zip archive", "unpack it"},
	{"Rar!\x1a\x07", "is a RAR archive", "unpack it"},
	{"\x1f\x9d", "is packed with compress", "unpack it with: uncompress"},
}

// checkKind returns an error if the first bytes are those of a file that cannot be a log.
func (l *Log) checkKind(head []byte) error {
	for _, k := range foreignKinds {
		if bytes.HasPrefix(head, []byte(k.begins)) {
			return l.fail(0, nil, k.is, k.hint)
		}
	}
	return nil
}

// checkText returns an error if a text is of a kind that cannot be a log. head is in UTF-8.
func (l *Log) checkText(head []byte) error {
	begin := strings.ToLower(string(bytes.TrimSpace(head[:min(len(head), 1024)])))
	switch {
	case strings.HasPrefix(begin, "<!doctype html"), strings.HasPrefix(begin, "<html"), strings.HasPrefix(begin, "<?xml") && strings.Contains(begin, "<html"):
		return l.fail(0, nil, "is an HTML page", "the page of a login or an error may have been saved in place of the log: download it again; if it is a table, open it in a spreadsheet program and save it as CSV UTF-8")
	case strings.HasPrefix(begin, "<?xml") && strings.Contains(begin, "excel.sheet"):
		return l.fail(0, nil, "is an XML spreadsheet of Excel 2003", "open it in a spreadsheet program and save it as .xlsx or as CSV UTF-8")
	}
	if i := bytes.IndexByte(head, 0); i >= 0 {
		line := 1 + bytes.Count(head[:i], []byte("\n"))
		return l.fail(line, nil, fmt.Sprintf("has a zero byte (byte %d), so it is not a text", i+1), "this reader knows CSV, JSON, XES and .xlsx")
	}
	return nil
}

const (
	isOCEL      = "is an object-centric log (OCEL), where an event may belong to several cases"
	flattenOCEL = "choose the type of object that is your case, and write the log for it as CSV, for example with pm4py: ocel_flattening(ocel, 'order').to_csv(...)"
	isModel     = "is a model of a process, not a log"
	wantEvents  = "export the events that happened, with their cases"
)

// foreignRoots has the first elements of XML documents that are no XES.
var foreignRoots = map[string]foreign{
	"WorkflowLog": {is: "is an MXML log", hint: "write it as XES, for example by opening and exporting it in ProM"},
	"ocel":        {is: isOCEL, hint: flattenOCEL},
	"definitions": {is: isModel + " (BPMN)", hint: wantEvents},
	"pnml":        {is: isModel + " (PNML)", hint: wantEvents},
	"ptml":        {is: isModel + " (PTML)", hint: wantEvents},
	"epml":        {is: isModel + " (EPML)", hint: wantEvents},
	"Package":     {is: isModel + " (XPDL)", hint: wantEvents},
	"testsuite":   {is: "is a report of tests, not a log", hint: wantEvents},
	"testsuites":  {is: "is a report of tests, not a log", hint: wantEvents},
}

// foreignRoot returns the error about a document that does not begin with the element log.
func (l *Log) foreignRoot(line int, name string) error {
	if k, ok := foreignRoots[name]; ok {
		return l.fail(line, nil, k.is, k.hint)
	}
	return l.fail(line, nil, fmt.Sprintf("the first element is <%s>, not <log>", name), "is this a XES file?")
}
