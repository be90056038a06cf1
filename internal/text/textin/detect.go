package textin

import (
	"bytes"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
)

// byteOrderMark is what the first bytes of a text show.
type byteOrderMark int

const (
	orderNone byteOrderMark = iota
	orderUTF8
	order16LE
	order16BE
	order32LE
	order32BE
)

// byteOrder returns the byte order mark of a text. UTF-16 without a mark is recognized by its zero
// bytes: every second byte of the first characters is zero.
func byteOrder(head []byte) byteOrderMark {
	for _, m := range []struct {
		mark  string
		order byteOrderMark
	}{
		{"\xff\xfe\x00\x00", order32LE}, {"\x00\x00\xfe\xff", order32BE},
		{"\xef\xbb\xbf", orderUTF8}, {"\xff\xfe", order16LE}, {"\xfe\xff", order16BE},
	} {
		if bytes.HasPrefix(head, []byte(m.mark)) {
			return m.order
		}
	}
	const enough = 8 // bytes, four characters
	if len(head) < enough {
		return orderNone
	}
	even, odd := 0, 0
	for i, c := range head[:enough] {
		if c == 0 && i%2 == 0 {
			even++
		} else if c == 0 {
			odd++
		}
	}
	switch {
	case even == enough/2 && odd == 0:
		return order16BE
	case odd == enough/2 && even == 0:
		return order16LE
	}
	return orderNone
}

// detect returns the encoding of a text that is not ASCII: UTF8, Windows1252 or Unknown. A text with
// some valid characters of UTF-8 and some broken ones is UTF-8 that was damaged, so it is Unknown.
func detect(text []byte) Encoding {
	broken, whole := false, 0
	for rest := text; len(rest) > 0; {
		r, size := utf8.DecodeRune(rest)
		if r == utf8.RuneError && size == 1 {
			if !utf8.FullRune(rest) {
				break // the window ends within a character
			}
			broken = true
		} else if size > 1 {
			whole++
		}
		rest = rest[size:]
	}
	switch {
	case !broken:
		return UTF8
	case whole == 0 && isWestern(text):
		return Windows1252
	}
	return Unknown
}

// isWestern reports whether a text makes sense in Windows-1252. Texts in other code pages, such as
// those of Russian, Polish or Japanese, or of an old Mac, would show capital letters and signs within
// words, or words of such letters alone.
func isWestern(text []byte) bool {
	var before rune
	run := 0 // letters that are not ASCII, one after another
	for i, c := range text {
		r := charmap.Windows1252.DecodeByte(c)
		if c < utf8.RuneSelf {
			before, run = r, 0
			continue
		}
		var after rune
		if i+1 < len(text) {
			after = charmap.Windows1252.DecodeByte(text[i+1])
		}
		within := unicode.IsLetter(before) && unicode.IsLetter(after)
		switch {
		case r == utf8.RuneError || unicode.IsControl(r):
			return false
		case unicode.IsLetter(r):
			if run++; run > 2 || unicode.IsUpper(r) && unicode.IsLower(before) {
				return false
			}
		case within && r != '’' && r != '·' && r != '\u00ad' && r != '–' && r != '—':
			return false
		default:
			run = 0
		}
		before = r
	}
	return true
}
