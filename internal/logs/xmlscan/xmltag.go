package xmlscan

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"unicode/utf8"
)

// maxEntity is the greatest length of a reference to a character.
const maxEntity = 64

// entity returns the character for the text between & and ;.
func entity(name string) (rune, bool) {
	switch name {
	case "amp":
		return '&', true
	case "lt":
		return '<', true
	case "gt":
		return '>', true
	case "quot":
		return '"', true
	case "apos":
		return '\'', true
	}
	if len(name) < 2 || name[0] != '#' {
		return 0, false
	}
	digits, base := name[1:], 10
	if digits[0] == 'x' {
		digits, base = digits[1:], 16
	}
	n, err := strconv.ParseUint(digits, base, 32)
	if err != nil || n > utf8.MaxRune {
		return 0, false
	}
	if n >= 0xd800 && n < 0xe000 {
		return utf8.RuneError, true // half of a pair of UTF-16
	}
	return rune(n), true
}

// isNameByte reports whether a byte may be in a name. All letters beyond ASCII may.
func isNameByte(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '_' || c == ':' || c == '-' || c == '.' || c >= utf8.RuneSelf
}

// xmlName returns the end of the name that begins at i.
func xmlName(text []byte, i int) (end int, err error) {
	for end = i; end < len(text) && isNameByte(text[end]); end++ {
	}
	switch {
	case end == len(text):
		return 0, errMore
	case end == i:
		return 0, fmt.Errorf("%q stands in the place of a name", text[i])
	}
	name := text[i:end]
	if c := name[0]; c >= '0' && c <= '9' || c == '-' || c == '.' {
		return 0, fmt.Errorf("%q cannot be a name", name)
	}
	if !utf8.Valid(name) {
		return 0, errors.New("a name is not UTF-8")
	}
	return end, nil
}

// local returns a name without its prefix.
func local(name []byte) ([]byte, error) {
	i := bytes.IndexByte(name, ':')
	if i < 0 {
		return name, nil
	}
	if bytes.IndexByte(name[i+1:], ':') >= 0 {
		return nil, fmt.Errorf("the name %q has several prefixes", name)
	}
	if i == 0 || i == len(name)-1 {
		return name, nil
	}
	return name[i+1:], nil
}

func skipXMLSpace(text []byte, i int) int {
	for i < len(text) && (text[i] == ' ' || text[i] == '\n' || text[i] == '\t' || text[i] == '\r') {
		i++
	}
	return i
}

// parseStart reads the tag that begins an element.
func (s *Scanner) parseStart(text []byte) (int, error) {
	end, err := xmlName(text, 1)
	if err != nil {
		return 0, err
	}
	whole := text[1:end]
	if s.Name, err = local(whole); err != nil {
		return 0, err
	}
	s.Attrs, s.scratch = s.Attrs[:0], s.scratch[:0]
	for i := end; ; {
		if i = skipXMLSpace(text, i); i == len(text) {
			return 0, errMore
		}
		switch text[i] {
		case '>':
			s.push(whole)
			return i + 1, nil
		case '/':
			if i+1 == len(text) {
				return 0, errMore
			}
			if text[i+1] != '>' {
				return 0, fmt.Errorf("/ stands within the tag <%s>", whole)
			}
			s.push(whole)
			s.selfClosed = true
			return i + 2, nil
		}
		if i, err = s.parseAttr(text, i); err != nil {
			return 0, err
		}
	}
}

// parseAttr reads the attribute that begins at i, and returns its end.
func (s *Scanner) parseAttr(text []byte, i int) (int, error) {
	end, err := xmlName(text, i)
	if err != nil {
		return 0, err
	}
	var a Attr
	if a.Name, err = local(text[i:end]); err != nil {
		return 0, err
	}
	if i = skipXMLSpace(text, end); i == len(text) {
		return 0, errMore
	}
	if text[i] != '=' {
		return 0, fmt.Errorf("the attribute %s has no value", a.Name)
	}
	if i = skipXMLSpace(text, i+1); i == len(text) {
		return 0, errMore
	}
	quote := text[i]
	if quote != '"' && quote != '\'' {
		return 0, fmt.Errorf("the value of the attribute %s is not in quotes", a.Name)
	}
	n := bytes.IndexByte(text[i+1:], quote)
	if n < 0 {
		return 0, errMore
	}
	a.Value = text[i+1 : i+1+n]
	if !isPlain(a.Value) {
		if bytes.IndexByte(a.Value, '<') >= 0 {
			return 0, fmt.Errorf("the value of the attribute %s has a <: is a quote missing? Otherwise write &lt;", a.Name)
		}
		from := len(s.scratch)
		if s.scratch, err = appendText(s.scratch, a.Value); err != nil {
			return 0, err
		}
		a.Value = s.scratch[from:]
	}
	s.Attrs = append(s.Attrs, a)
	return i + n + 2, nil
}

// isPlain reports whether a value is printable ASCII without markup, as most are.
func isPlain(value []byte) bool {
	for _, c := range value {
		if c < ' ' || c >= utf8.RuneSelf || c == '&' || c == '<' {
			return false
		}
	}
	return true
}

// parseEnd reads the tag that ends an element.
func (s *Scanner) parseEnd(text []byte) (int, error) {
	if len(text) < 3 {
		return 0, errMore
	}
	end, err := xmlName(text, 2)
	if err != nil {
		return 0, err
	}
	name := text[2:end]
	i := skipXMLSpace(text, end)
	switch {
	case i == len(text):
		return 0, errMore
	case text[i] != '>':
		return 0, fmt.Errorf("the tag </%s> has more than a name", name)
	case len(s.opens) == 0:
		return 0, fmt.Errorf("</%s> ends an element that has not begun", name)
	case !bytes.Equal(name, s.top()):
		return 0, fmt.Errorf("the element <%s> is ended by </%s>", s.top(), name)
	}
	s.pop()
	return i + 1, nil
}

// parseInstruction reads a processing instruction, such as the first line of most documents.
func parseInstruction(text []byte) (int, error) {
	if len(text) < 3 {
		return 0, errMore
	}
	end, err := xmlName(text, 2)
	if err != nil {
		return 0, err
	}
	i := bytes.Index(text[end:], []byte("?>"))
	if i < 0 {
		return 0, errMore
	}
	return end + i + 2, nil
}

var (
	commentBegin = []byte("<!--")
	cdataBegin   = []byte("<![CDATA[")
)

// parseDeclaration reads a comment, a section of plain text, or a declaration such as <!DOCTYPE>.
func parseDeclaration(text []byte) (int, error) {
	for _, begin := range [][]byte{commentBegin, cdataBegin} {
		if len(text) < len(begin) && bytes.HasPrefix(begin, text) {
			return 0, errMore
		}
	}
	switch {
	case bytes.HasPrefix(text, commentBegin):
		i := bytes.Index(text[len(commentBegin):], []byte("--"))
		if i < 0 || len(commentBegin)+i+2 == len(text) {
			return 0, errMore
		}
		if text[len(commentBegin)+i+2] != '>' {
			return 0, errors.New("a comment has -- before its end")
		}
		return len(commentBegin) + i + 3, nil
	case bytes.HasPrefix(text, cdataBegin):
		i := bytes.Index(text[len(cdataBegin):], []byte("]]>"))
		if i < 0 {
			return 0, errMore
		}
		return len(cdataBegin) + i + 3, checkPlainText(text[len(cdataBegin) : len(cdataBegin)+i])
	case bytes.HasPrefix(text, cdataBegin[:3]), bytes.HasPrefix(text, commentBegin[:3]):
		return 0, fmt.Errorf("%q is neither a comment nor a CDATA section", text[:min(len(text), 9)])
	}
	return parseDirective(text)
}

// checkPlainText checks the characters of a text without entities.
func checkPlainText(text []byte) error {
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		if r == utf8.RuneError && size == 1 || !isXMLChar(r) {
			return fmt.Errorf("a CDATA section has the byte 0x%02x", text[0])
		}
		text = text[size:]
	}
	return nil
}

// parseDirective reads a declaration. It may hold others, comments, and brackets in quotes.
func parseDirective(text []byte) (int, error) {
	depth, quote := 0, byte(0)
	for i := 3; i < len(text); i++ { // <! and one more character
		switch c := text[i]; {
		case quote != 0:
			if c == quote {
				quote = 0
			}
		case c == '"' || c == '\'':
			quote = c
		case c == '>' && depth == 0:
			return i + 1, nil
		case c == '>':
			depth--
		case c == '<':
			if !bytes.HasPrefix(text[i:], commentBegin) {
				depth++
				continue
			}
			end := bytes.Index(text[i+len(commentBegin):], []byte("-->"))
			if end < 0 {
				return 0, errMore
			}
			i += len(commentBegin) + end + 2
		}
	}
	return 0, errMore
}
