package eventlog

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/transform"

	"github.com/spexio/spex/internal/text/jsonrecords"
	"github.com/spexio/spex/internal/text/textin"
)

// Open opens a log file. It returns every error that the first bytes show: an empty file,
// an unknown format, a missing column of a table (MissingColumnError).
func Open(path string, opts Options) (*Log, error) {
	f, err := os.Open(path)
	if err != nil && strings.Contains(path, "://") {
		return nil, fmt.Errorf("event log: %w: download the file first", err)
	} else if err != nil {
		return nil, fmt.Errorf("event log: %w", err)
	}
	l, err := New(f, path, opts)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	l.close = append(l.close, f)
	return l, nil
}

// New reads a log from r. The name appears in messages, and its extension helps to detect the
// format. New unpacks the log, and converts its text to UTF-8. See Open.
func New(r io.Reader, name string, opts Options) (*Log, error) {
	if opts.SkipCases < 0 || opts.MaxCases < 0 {
		return nil, fmt.Errorf("event log: the numbers of instances to skip and to read cannot be negative")
	}
	opts.MoreCase = slices.DeleteFunc(slices.Clone(opts.MoreCase), func(name string) bool { return name == "" })
	l := &Log{name: name, opts: opts, budget: newBudget(r)}
	l.values = NewValues(Notation{opts.TimeFormat, opts.TimeZone, opts.DecimalMark})
	l.takePeriod()
	if err := l.open(r); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// open sets the source of the log.
func (l *Log) open(r io.Reader) error {
	packed, base, book, err := l.unpack(r, filepath.Base(l.name))
	if err != nil {
		return err
	}
	if book != nil {
		return l.openBook(book)
	}
	skipHole(packed)
	if l.text, err = l.decode(packed); err != nil {
		return err
	}
	br := bufio.NewReaderSize(l.text, maxHeader)
	head, err := br.Peek(maxHeader)
	if err != nil && !errors.Is(err, io.EOF) {
		return l.fail(0, err, "cannot be read", "")
	}
	if len(bytes.TrimSpace(head)) == 0 {
		return l.fail(0, ErrEmpty, "is empty", "")
	}
	if err := l.checkText(head); err != nil {
		return err
	}
	switch format(l.opts.Format, strings.ToLower(base), head) {
	case XES:
		if len(l.opts.Where) > 0 {
			l.selectLate() // which cases have events is not known before
		}
		if l.opts.Columns.Sequence != "" {
			return l.fail(0, nil, "is XES, which has the steps of each trace in their order", "leave out --sequence")
		}
		if l.opts.SkipDuplicates || l.opts.ZoneColumn != "" {
			return l.fail(0, nil, "is XES, which has no rows", "leave out --skip-duplicates and --zone-column")
		}
		l.src = newXES(l, br)
		return nil
	case JSON:
		if l.opts.Format == Auto && isOCELJSON(head) {
			return l.fail(0, nil, isOCEL, flattenOCEL)
		}
		l.src, err = newJSONSource(l, br)
		return err
	case CSV:
		l.src, err = newTableSource(l, newCSVTable(l, br, head, wantedColumns(defaultColumns(l.opts.Columns))))
		return err
	default:
		return fmt.Errorf("event log: unknown format %q: use csv, json or xes", l.opts.Format)
	}
}

// maxHole bounds the zero bytes before a log, since an input may have nothing else.
const maxHole = 4 << 30

// skipHole passes over the zero bytes that a writer without O_APPEND leaves when its file is truncated. Fewer than four may be
// part of a character. If nothing follows them, it leaves the last ones for the error.
func skipHole(br *bufio.Reader) {
	if head, _ := br.Peek(4); string(head) != "\x00\x00\x00\x00" {
		return
	}
	for skipped := int64(0); skipped < maxHole; {
		head, err := br.Peek(br.Size()) // an error comes again with the next read
		if bytes.Count(head, []byte{0}) < len(head) {
			_, _ = br.Discard(len(head) - len(bytes.TrimLeft(head, "\x00")))
			return
		} else if err != nil {
			return
		}
		n, _ := br.Discard(len(head) - 8)
		skipped += int64(n)
	}
}

// xmlEncoding finds the encoding that the first line of an XML file declares.
var xmlEncoding = regexp.MustCompile(`^\s*<\?xml[^>]*?\sencoding\s*=\s*["']([A-Za-z0-9._:-]+)["']`)

// decode returns the text of a log as UTF-8. The encoding is the one that the caller or an XML
// declaration names, or the one that the bytes show.
func (l *Log) decode(br *bufio.Reader) (*textin.Reader, error) {
	name := l.opts.Encoding
	head, _ := br.Peek(256) // an error comes again with the next read
	if m := xmlEncoding.FindSubmatch(head); name == "" && m != nil {
		name = string(m[1])
	}
	var in io.Reader = br
	// A text whose bytes could be read as ASCII so far is not UTF-16, whatever it declares.
	if lower := strings.ToLower(name); name != "" && lower != "utf-8" && lower != "utf8" && (l.opts.Encoding != "" || !strings.HasPrefix(lower, "utf-16")) {
		e, err := htmlindex.Get(name)
		if err != nil {
			return nil, l.fail(0, nil, fmt.Sprintf("the encoding %q is not known", name), "use for example utf-8, windows-1250 or shift_jis")
		}
		in = transform.NewReader(br, e.NewDecoder())
	}
	text, err := textin.NewReader(in)
	if err != nil {
		return nil, l.fail(0, err, "cannot be read", "")
	}
	return text, nil
}

// noteEncoding notes an encoding that was guessed.
func (l *Log) noteEncoding() {
	if l.text != nil && l.text.Encoding() == textin.Windows1252 {
		l.notes.say("the text is not UTF-8: it was read as Windows-1252 (Western Europe); --encoding names another one")
	}
}

// format detects the format from the name of the file and its first bytes.
func format(given Format, base string, head []byte) Format {
	begin := bytes.TrimSpace(head)
	switch {
	case given != Auto:
		return given
	case bytes.HasPrefix(begin, []byte("<?xml")), bytes.HasPrefix(begin, []byte("<log")):
		return XES
	case jsonBegin.Match(begin), psqlTable.Match(head), strings.HasSuffix(base, ".json"), strings.HasSuffix(base, ".jsonl"), strings.HasSuffix(base, ".ndjson"):
		return JSON
	case strings.HasSuffix(base, ".xes") || strings.HasSuffix(base, ".xml"):
		return XES
	case strings.HasSuffix(base, ".csv") || strings.HasSuffix(base, ".tsv"):
		return CSV
	case bytes.HasPrefix(begin, []byte("<")):
		return XES
	case jsonLine.Match(begin), jsonrecords.HasPrefixedLines(string(begin)): // lines of text may stand before JSON Lines
		return JSON
	default:
		return CSV
	}
}
