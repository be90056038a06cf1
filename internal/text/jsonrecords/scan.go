package jsonrecords

import (
	"strings"

	"github.com/tidwall/gjson"
)

// The functions of this file find their way in valid JSON. They run several times for every record, and check nothing.

// fromMember returns the text from the value of a member on, if the text begins with an object that has the key, and else "".
func fromMember(text, key string) string {
	if text == "" || text[0] != '{' {
		return ""
	}
	for i := skipSpace(text, 1); text[i] != '}'; {
		name, end := keyAt(text, i)
		if i = skipSpace(text, skipSpace(text, end+1)+len(":")); name == key {
			return text[i:]
		}
		if i = skipSpace(text, i+sizeOfValue(text[i:])); text[i] == ',' {
			i = skipSpace(text, i+1)
		}
	}
	return ""
}

// keyAt returns the string that begins at i, and the place of its last quote. It is quickest for short ones.
func keyAt(text string, i int) (key string, end int) {
	for end = i + 1; text[end] != '"'; end++ {
		if text[end] == '\\' {
			end = endOfString(text, i)
			return gjson.Parse(text[i : end+1]).Str, end
		}
	}
	return text[i+1 : end], end
}

// endOfString returns the place of the quote that ends the string which begins at i.
func endOfString(text string, i int) int {
	for {
		i += 1 + strings.IndexByte(text[i+1:], '"')
		slashes := 0
		for text[i-1-slashes] == '\\' {
			slashes++
		}
		if slashes%2 == 0 {
			return i
		}
	}
}

// sizeOfValue returns the size of the value with which a text begins.
func sizeOfValue(text string) int {
	depth := 0
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			if i = endOfString(text, i); depth == 0 {
				return i + 1
			}
		case '{', '[':
			depth++
		case '}', ']':
			if depth--; depth <= 0 {
				return i + 1 + depth // after a number, the bracket is that of the object around it
			}
		case ',', ' ', '\t', '\r', '\n':
			if depth == 0 {
				return i
			}
		}
	}
	return len(text)
}

func skipSpace(text string, i int) int {
	for text[i] <= ' ' {
		i++
	}
	return i
}
