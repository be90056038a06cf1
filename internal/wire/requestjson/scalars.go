// Package requestjson reads requests in JSON, as they come over HTTP or from an outbox.
package requestjson

import (
	"bytes"
	"encoding/json"
	"regexp"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// mayHaveScalars matches the JSON that quoteScalars may change.
var mayHaveScalars = regexp.MustCompile(`"(data"|meta"|after"|(id|request_id|requestId)"\s*:\s*[-0-9])`)

// Unmarshal reads a request. Unlike protojson, it takes numbers and booleans in data and meta as their text, so that an
// amount never passes through a float, and null as no value. It takes the numeric ids of instances and requests as their text too,
// and an empty list, which is how PHP writes an empty map, as no data or meta. Only a body that protojson refuses is read again.
func Unmarshal(body []byte, m proto.Message) error {
	err := protojson.Unmarshal(body, m)
	if err == nil || !mayHaveScalars.Match(body) {
		return err
	}
	if !json.Valid(body) {
		return json.Unmarshal(body, new(any)) // protojson may have stopped earlier, at a number that is fine
	}
	return protojson.Unmarshal(quoteScalars(body), m)
}

// quoteScalars rewrites the numeric ids and the objects data and meta of valid JSON, and copies the rest.
func quoteScalars(in []byte) []byte {
	out := make([]byte, 0, len(in)+len(in)/8)
	inAfter := false
	for before, last := []byte(nil), []byte(nil); len(in) > 0; {
		var blanks, token, key []byte
		blanks, token, in = cutToken(in)
		out = append(out, blanks...)
		if string(last) == ":" {
			key = before
		}
		switch string(key) {
		case `"id"`, `"request_id"`, `"requestId"`:
			out = appendID(out, token)
		case `"data"`, `"meta"`:
			out, in = moveFields(out, token, in)
		case `"after"`:
			inAfter = string(token) == "["
			out = append(out, token...)
		default:
			inAfter = inAfter && string(token) != "]"
			if inAfter {
				out = appendID(out, token)
			} else {
				out = append(out, token...)
			}
		}
		before, last = last, token
	}
	return out
}

// appendID appends a token, in quotes if it is a number.
func appendID(out, token []byte) []byte {
	if bytes.ContainsAny(token[:1], "-0123456789") {
		return append(append(append(out, '"'), token...), '"')
	}
	return append(out, token...)
}

// moveFields moves the value of data or meta from in to out, as far as it needs rewriting. Its first token is cut off already.
func moveFields(out, first, in []byte) (_, rest []byte) {
	if string(first) == "{" {
		return quoteMembers(append(out, first...), in)
	}
	_, second, rest := cutToken(in)
	if string(first) == "[" && string(second) == "]" {
		return append(out, "null"...), rest
	}
	return append(out, first...), in
}

// quoteMembers moves the members of an object from in to out. It stops at the closing brace, or in a value that is an
// object or a list, which protojson then refuses.
func quoteMembers(out, in []byte) (_, rest []byte) {
	for comma := ""; ; {
		blanks, key, rest := cutToken(in)
		if string(key) == "," {
			blanks, key, rest = cutToken(rest)
		} else if string(key) == "}" {
			return out, in
		}
		_, _, rest = cutToken(rest) // the colon
		_, value, rest := cutToken(rest)
		if out, in = append(out, blanks...), rest; string(value) == "null" {
			continue
		}
		out, comma = append(append(append(out, comma...), key...), ':'), ","
		switch value[0] {
		case '{', '[':
			return append(out, value...), in
		case '"':
			out = append(out, value...)
		default:
			out = append(append(append(out, '"'), value...), '"')
		}
	}
}

// cutToken returns the next token of valid JSON, and what stands before and after it. json.Decoder would allocate
// for each token.
func cutToken(in []byte) (blanks, token, rest []byte) {
	rest = bytes.TrimLeft(in, " \t\r\n")
	blanks, end := in[:len(in)-len(rest)], len(rest)
	if len(rest) > 0 && rest[0] == '"' {
		for end = 1; rest[end] != '"'; end++ {
			if rest[end] == '\\' {
				end++
			}
		}
		end++
	} else if i := bytes.IndexAny(rest, "{}[]:, \t\r\n"); i >= 0 {
		end = max(i, 1)
	}
	return blanks, rest[:end], rest[end:]
}
