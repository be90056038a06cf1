package eventlog

import (
	"archive/zip"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
)

// zipped returns a ZIP archive of files, given as name, content, name, content and so on.
func zipped(files ...string) string {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for i := 0; i < len(files); i += 2 {
		f, _ := w.Create(files[i])
		_, _ = io.WriteString(f, files[i+1])
	}
	_ = w.Close()
	return b.String()
}

// encoded writes a text in another encoding.
func encoded(e encoding.Encoding, text string) string {
	out, err := e.NewEncoder().String(text)
	if err != nil {
		panic(err)
	}
	return out
}

// readNotes is read with the notes of the log.
func readNotes(text, name string, opts Options) (cases string, noted []string, err error) {
	l, err := New(strings.NewReader(text), name, opts)
	if err != nil {
		return "", nil, err
	}
	defer l.Close()
	cases, err = render(l)
	return cases, l.Notes(), err
}

// A log may be packed, and in any encoding that people save.
func TestPackedAndEncoded(t *testing.T) {
	const text = "c;a;t\n1;prüfen;2024-01-02\n"
	const want = "1: prüfen@2\n"
	wide := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	wideXES := encoded(wide, strings.Replace(xes(trace("1", "prüfen 02")), "UTF-8", "UTF-16", 1))
	for _, tc := range []struct {
		name, text, file, encoding string
		want, note                 string
	}{
		{"ZIP", zipped("log.csv", text), "l.zip", "", want, "reading log.csv from the archive"},
		{"ZIP of a Mac", zipped("__MACOSX/._log.csv", "x", "data/", "", "data/.DS_Store", "x", "data/log.csv", text, "README.txt", "x"), "l.zip", "", want, "reading data/log.csv from"},
		{"ZIP of gzip", zipped("log.csv.gz", gz(text)), "l.zip", "", want, "reading log.csv.gz"},
		{"gzip with a name in capitals", gz(text), "L.CSV.GZ", "", want, ""},
		{"UTF-16", encoded(wide, text), "l.csv", "", want, ""},
		{"UTF-16, packed", gz(encoded(wide, text)), "l.csv.gz", "", want, ""},
		{"Windows-1252", encoded(charmap.Windows1252, text), "l.csv", "", want, "Windows-1252"},
		{"a named encoding", encoded(charmap.CodePage850, text), "l.csv", "ibm866", "1: prБfen@2\n", ""},
		{"XES in UTF-16", wideXES, "l.xes", "", "1: prüfen@3\n", ""},
		{"XES in Latin-1", encoded(charmap.ISO8859_1, strings.Replace(xes(trace("1", "prüfen 02")), "UTF-8", "ISO-8859-1", 1)), "l.xes", "", "1: prüfen@3\n", ""},
		{"XES in Windows-1251", encoded(charmap.Windows1251, strings.Replace(xes(trace("1", "приём 02")), "UTF-8", "windows-1251", 1)), "l.xes", "", "1: приём@3\n", ""},
		{"XES that declares UTF-16 and is not", strings.Replace(xes(trace("1", "prüfen 02")), "UTF-8", "UTF-16", 1), "l.xes", "", "1: prüfen@3\n", ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			opts := Options{Encoding: tc.encoding}
			if strings.Contains(strings.ToLower(tc.file), "csv") || strings.HasSuffix(tc.file, ".zip") {
				opts.Columns = short
			}
			got, noted, err := readNotes(tc.text, tc.file, opts)
			if err != nil || got != tc.want || !strings.Contains(strings.Join(noted, "\n"), tc.note) || tc.note == "" && len(noted) > 0 {
				t.Errorf("got %v, %q, notes %q", err, got, noted)
			}
		})
	}
}

// A file of another kind is named, with the way out.
func TestOtherKinds(t *testing.T) {
	for _, tc := range []struct{ name, text, want, hint string }{
		{"Git LFS", "version https://git-lfs.github.com/spec/v1\noid sha256:00\nsize 1\n", "Git LFS pointer", "git lfs pull"},
		{"Parquet", "PAR1\x15\x04\x15", "Parquet", "CSV"},
		{"xls", "\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1\x00\x00", "old Excel workbook", "save it"},
		{"HTML", "\n<!DOCTYPE HTML><html><body>Log in</body></html>", "HTML page", "download it again"},
		{"XHTML", `<?xml version="1.0"?><html xmlns="http://www.w3.org/1999/xhtml"/>`, "HTML page", ""},
		{"Excel 2003", `<?xml version="1.0"?><?mso-application progid="Excel.Sheet"?><Workbook/>`, "Excel 2003", "save it"},
		{"OCEL 1 in JSON", `{"ocel:global-log": {"ocel:version": "1.0"}}`, "object-centric", "ocel_flattening"},
		{"OCEL 2 in JSON", `{"objectTypes": [{"name": "order"}]}`, "object-centric", "ocel_flattening"},
		{"OCEL 1 in XML", "<?xml version='1.0'?>\n<log>\n<global scope='event'/><events><event/></events></log>", ":3: is an object-centric", "ocel_flattening"},
		{"OCEL 2 in XML", "<?xml version='1.0'?><log><object-types/></log>", "object-centric", "ocel_flattening"},
		{"MXML", "<?xml version='1.0'?>\n<WorkflowLog><Process/></WorkflowLog>", ":2: is an MXML log", "ProM"},
		{"BPMN", "<?xml version='1.0'?><bpmn:definitions xmlns:bpmn='u'/>", "model of a process, not a log (BPMN)", "events"},
		{"a Petri net", "<?xml version='1.0'?><pnml/>", "(PNML)", "events"},
		{"ods", zipped("mimetype", "application/vnd.oasis.opendocument.spreadsheet", "content.xml", "<x/>"), "OpenDocument", "save it"},
		{"xlsb", zipped("[Content_Types].xml", "<x/>", "xl/workbook.bin", "x"), "binary Excel workbook", "save it"},
		{"several logs", zipped("a.csv", "x", "b.csv", "y"), `2 files, among them "a.csv", "b.csv"`, "unpack it"},
		{"empty archive", zipped(), "archive without files", ""},
		{"damaged archive", zipped("a.csv", "x")[:30], "damaged ZIP", ""},
		{"packed too often", gz(gz(gz(gz("x")))), "packed more than 3 times", ""},
		{"a picture", "\x89PNG\r\n\x1a\n\x00\x00\x00\rIHDR", "zero byte", "CSV"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			for _, file := range []string{"log.csv", "log.xes", "log"} {
				_, err := read(tc.text, file, Options{})
				if err == nil || !strings.Contains(err.Error(), tc.want) || !strings.Contains(err.Error(), tc.hint) {
					t.Errorf("%s: got %v, want %s ... %s", file, err, tc.want, tc.hint)
				}
			}
		})
	}
}

// What unpacks to far more than a log is refused.
func TestUnpackingIsBounded(t *testing.T) {
	p := &packed{in: &countingReader{n: 100_000}, out: zeros{}}
	if n, err := io.Copy(io.Discard, p); !errors.Is(err, errBomb) || n > 2*freeRatio {
		t.Errorf("%d bytes, then %v", n, err)
	}
	p = &packed{in: &countingReader{n: 100_000}, out: io.LimitReader(zeros{}, freeRatio)}
	if n, err := io.Copy(io.Discard, p); err != nil || n != freeRatio {
		t.Errorf("a small log: %d bytes, then %v", n, err)
	}
}

// zeros is an endless input.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) { return len(p), nil }

// An archive that comes through a pipe is kept on disk only while it is read.
func TestArchiveFromAPipe(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	l, err := New(strings.NewReader(zipped("l.csv", "c,a,t\n1,A,2024-01-01\n")), "-", Options{Columns: short})
	if err != nil {
		t.Fatal(err)
	}
	if named, _ := os.ReadDir(os.TempDir()); len(named) > 0 && runtime.GOOS != "windows" {
		t.Errorf("a process that is killed now leaves %v", named)
	}
	if got, err := render(l); err != nil || got != "1: A@2\n" {
		t.Errorf("got %v, %q", err, got)
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	if left, err := filepath.Glob(filepath.Join(os.TempDir(), "*")); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}
}

func TestNotes(t *testing.T) {
	l := &Log{}
	l.notes.say("hello %s", "you")
	l.notes.count("1 row is empty", "%d rows are empty", 3)
	l.notes.say("hello %s", "you")
	l.notes.count("1 row is short", "%d rows are short", 4)
	l.notes.count("1 row is empty", "%d rows are empty", 9)
	if got, want := l.Notes(), []string{"hello you", "2 rows are empty (first in line 3)", "1 row is short (line 4)"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
