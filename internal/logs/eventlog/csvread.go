package eventlog

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"
)

// csvReader reads the records of a CSV text, as encoding/csv does. But it also takes what many programs write
// and spreadsheets read: a quote within a field that does not begin with one, and blanks around quotes.
type csvReader struct {
	in    *bufio.Reader
	comma string
	// trim removes the blanks in front of fields.
	trim   bool
	quotes Quotes
	// escapes means that a backslash takes the meaning from a delimiter, a quote or the end of a line.
	escapes bool
	// width is the greatest number of fields so far. stray means that the quotes of the last record were read as text.
	width int
	stray bool
	// line is the number of lines that were read, and start the line at which the last record begins.
	line, start int

	long   []byte // a line that is longer than the buffer of in
	kept   []byte // a line that stays while the next one is looked at
	record []byte // the fields of a record with quotes, one after another
	ends   []int  // where each of them ends
	fields []string
}

var (
	errQuoteOpen  = errors.New("a double quote is not closed")
	errEmptyLines = fmt.Errorf("more than %d empty lines follow each other", maxIdle)
	errQuoteText  = errors.New("a closing double quote is followed by something else than a delimiter")
)

func newCSVReader(r io.Reader, comma rune, trim bool) *csvReader {
	return &csvReader{in: bufio.NewReaderSize(r, maxHeader), comma: string(comma), trim: trim}
}

// read returns the next record that is not an empty line. It is valid until the next call.
func (c *csvReader) read() ([]string, error) {
	for empty := 0; ; empty++ {
		line, err := c.readLine()
		if c.start = c.line; err != nil {
			c.start++
			return nil, err
		}
		switch {
		case len(line) == 0 && empty == maxIdle:
			return nil, errEmptyLines
		case len(line) == 0:
			continue
		}
		if err := c.parse(line); err != nil {
			return nil, err
		}
		c.width = max(c.width, len(c.fields))
		return c.fields, nil
	}
}

// parse sets the fields of the record that begins with a line.
func (c *csvReader) parse(line []byte) error {
	quoted := c.quotes != QuotesNone && bytes.IndexByte(line, '"') >= 0
	if c.stray = false; quoted && c.comma == "\t" {
		c.kept = append(c.kept[:0], line...)
		line = c.kept
		c.stray = c.hasStrayQuotes(line)
		quoted = !c.stray
	}
	if quoted || c.escapes && bytes.IndexByte(line, '\\') >= 0 {
		return c.assemble(line, quoted)
	}
	c.split(string(line))
	return nil
}

// readLine returns the next line without its end.
func (c *csvReader) readLine() ([]byte, error) {
	line, err := c.in.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		c.long = c.long[:0]
		for errors.Is(err, bufio.ErrBufferFull) {
			if c.long = append(c.long, line...); len(c.long) > maxToken {
				return nil, errTokenTooLong
			}
			line, err = c.in.ReadSlice('\n')
		}
		c.long = append(c.long, line...)
		line = c.long
	}
	if err != nil && (!errors.Is(err, io.EOF) || len(line) == 0) {
		return nil, err
	}
	c.line++
	return bytes.TrimSuffix(bytes.TrimSuffix(line, []byte("\n")), []byte("\r")), nil
}

// split sets the fields of a line without quotes.
func (c *csvReader) split(line string) {
	c.fields = c.fields[:0]
	for more := true; more; {
		var field string
		field, line, more = strings.Cut(line, c.comma)
		if c.trim {
			field = strings.TrimLeftFunc(field, unicode.IsSpace)
		}
		c.fields = append(c.fields, field)
	}
}

// assemble reads a record whose first line has quotes or escapes. Without quoted, its quotes are text.
func (c *csvReader) assemble(line []byte, quoted bool) (err error) {
	c.record, c.ends = c.record[:0], c.ends[:0]
	comma := []byte(c.comma)
	for more := true; more; {
		if c.trim {
			line = bytes.TrimLeftFunc(line, unicode.IsSpace)
		}
		inner := bytes.TrimLeft(line, " ")
		if !quoted || len(inner) == 0 || inner[0] != '"' {
			if line, more, err = c.upTo(line, comma); err != nil {
				return err
			}
		} else {
			if line, err = c.quotedField(inner[1:]); err != nil {
				return err
			}
			if !bytes.HasPrefix(line, comma) {
				line = bytes.TrimLeft(line, " ")
			}
			if line, more = bytes.CutPrefix(line, comma); !more && len(bytes.TrimSpace(line)) > 0 {
				return errQuoteText
			}
		}
		if c.ends = append(c.ends, len(c.record)); len(c.record)+len(c.ends) > 2*maxToken {
			return errTokenTooLong
		}
	}
	text, from := string(c.record), 0
	c.fields = c.fields[:0]
	for _, end := range c.ends {
		c.fields = append(c.fields, text[from:end])
		from = end
	}
	return nil
}

// upTo adds the text before the first end that is not escaped to the record, and returns what follows that end. If the line has
// none, it adds all of it.
func (c *csvReader) upTo(line, end []byte) (rest []byte, found bool, err error) {
	if !c.escapes {
		text, rest, found := bytes.Cut(line, end)
		c.record = append(c.record, text...)
		return rest, found, nil
	}
	for len(line) > 0 {
		switch {
		case bytes.HasPrefix(line, end):
			return line[len(end):], true, nil
		case line[0] != '\\':
			c.record, line = append(c.record, line[0]), line[1:]
		case len(line) > 1:
			c.record, line = append(c.record, unescaped(line[1])...), line[2:]
		default:
			if line, err = c.nextLine(); err != nil && !errors.Is(err, io.EOF) {
				return nil, false, err
			}
		}
	}
	return nil, false, nil
}

// nextLine goes on with a field in the next line.
func (c *csvReader) nextLine() ([]byte, error) {
	if c.record = append(c.record, '\n'); len(c.record) > maxToken {
		return nil, errTokenTooLong
	}
	return c.readLine()
}

// quotedField reads a field after its first quote. It returns what follows the last one.
func (c *csvReader) quotedField(line []byte) (rest []byte, err error) {
	for {
		var closed bool
		if line, closed, err = c.upTo(line, []byte(`"`)); err != nil {
			return nil, err
		}
		switch {
		case !closed:
			if line, err = c.nextLine(); errors.Is(err, io.EOF) {
				return nil, errQuoteOpen
			} else if err != nil {
				return nil, err
			}
		case len(line) == 0 || line[0] != '"':
			return line, nil
		default:
			c.record, line = append(c.record, '"'), line[1:]
		}
	}
}
