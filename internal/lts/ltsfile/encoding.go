package ltsfile

import (
	"bufio"
	"bytes"
	"io"

	"github.com/spexio/spex/internal/text/textin"
)

// headBytes is how much of a file shows its encoding and its line ends.
const headBytes = 4096

// toUTF8 returns a file as UTF-8 with line feeds if it is UTF-16 or UTF-32, or has the line ends of an old Mac.
// Other files stay as they are, since converting takes time.
func toUTF8(r io.Reader) io.Reader {
	br := bufio.NewReaderSize(r, headBytes)
	head, _ := br.Peek(headBytes) // an error comes again with the next read
	if !isWide(head) && !hasMacEnds(head) {
		return br
	}
	text, err := textin.NewReader(br)
	if err != nil {
		return br
	}
	return text
}

// isWide reports whether a text is UTF-16 or UTF-32: it begins with their mark, or with a character and a
// zero byte.
func isWide(head []byte) bool {
	return bytes.HasPrefix(head, []byte("\xff\xfe")) || bytes.HasPrefix(head, []byte("\xfe\xff")) || len(head) > 3 && (head[0] == 0) != (head[1] == 0)
}

// hasMacEnds reports whether the first line ends in a carriage return alone.
func hasMacEnds(head []byte) bool {
	i := bytes.IndexAny(head, "\r\n")
	return i >= 0 && head[i] == '\r' && (i+1 == len(head) || head[i+1] != '\n' && head[i+1] != '\r')
}
