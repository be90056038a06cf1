package ltsfile

// cursor walks over a source byte by byte, for formats in which lines have no meaning.
type cursor struct {
	src *source
	// c is the current byte if ok is true. At the end of the file and after an error, ok is false;
	// err is the error.
	c   byte
	ok  bool
	err error
	// column is the number of bytes before c in its line.
	column int
	// lines says whether the length of lines is limited.
	lines bool
	// token is the text of the last token, reused for the next one.
	token []byte
}

func newCursor(src *source, lines bool) *cursor {
	src.line = 1
	c := &cursor{src: src, lines: lines}
	c.loadByte()
	return c
}

// loadByte loads the current byte.
func (c *cursor) loadByte() {
	if c.c, c.ok = c.src.peek(); !c.ok {
		c.err = c.src.failure()
	}
}

// step goes on to the next byte.
func (c *cursor) step() {
	if c.c == '\n' {
		c.column = -1
	}
	c.column++
	c.src.skip()
	if c.lines && c.column > c.src.maxLine {
		c.ok, c.err = false, c.src.failLong(c.src.line, c.src.nearbyText())
		return
	}
	c.loadByte()
}

// fail returns an error about the current byte or, if there is one, the earlier error that stopped
// the cursor.
func (c *cursor) fail(message, hint string) error {
	if c.err != nil {
		return c.err
	}
	return c.src.fail(c.src.line, c.src.nearbyText(), message, hint)
}

// put adds a byte to the token. If the token has limit bytes already, put returns false instead.
func (c *cursor) put(b byte, limit int) bool {
	if len(c.token) >= limit {
		return false
	}
	c.token = append(c.token, b)
	return true
}
