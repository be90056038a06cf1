package spec

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// ParseError states where a document is wrong, what is wrong, and how to fix it.
type ParseError struct {
	File string
	// Line and Column count from 1; they are 0 when the place is not known.
	Line, Column int
	Message      string
	// Hint states how to fix the problem; it may be empty.
	Hint string
}

// Error returns file:line:column: message (hint).
func (e *ParseError) Error() string {
	var b strings.Builder
	b.WriteString(e.File)
	if e.Line > 0 {
		fmt.Fprintf(&b, ":%d", e.Line)
		if e.Column > 0 {
			fmt.Fprintf(&b, ":%d", e.Column)
		}
	}
	b.WriteString(": " + e.Message)
	if e.Hint != "" {
		b.WriteString(" (" + e.Hint + ")")
	}
	return b.String()
}

// Parse reads one specification from a YAML document. Decoding is strict: an
// unknown field, a repeated field or transition, or a second document is an error.
// The result is normalised and valid. filename is used in errors only. The error
// is a *ParseError. The expressions of rules are checked when the specification is applied.
func Parse(filename string, data []byte) (*Specification, error) {
	p, err := newParser(filename, data)
	if err != nil {
		return nil, err
	}
	return p.specification(p.root)
}

// newParser decodes a document that is within the limits. The error is a *ParseError.
func newParser(filename string, data []byte) (p *parser, err error) {
	p = &parser{file: filename}
	if len(data) > MaxDocumentBytes {
		return nil, p.fail(nil, "the document is larger than "+strconv.Itoa(MaxDocumentBytes)+" bytes", "split the specification")
	}
	if len(data) > smallDocument {
		z := newPresizer(data)
		if err := z.check(filename); err != nil {
			return nil, err
		}
		data = z.withoutComments(data)
	}
	p.source = data
	p.root, err = p.document(data)
	return p, err
}

// parser walks the node tree of one document. It goes only as deep as the schema, and reads only a
// bounded number of elements of each list. It follows an alias only where the schema expects a
// node. Neither nesting nor aliases can therefore make the parser run long.
type parser struct {
	file   string
	source []byte
	root   *yaml.Node
	// marks are places that sourceAt has passed, so that it reads a large document only once.
	marks []cursor
}

// fail returns an error at the node; a nil node means that the place is not known.
func (p *parser) fail(n *yaml.Node, message, hint string) *ParseError {
	e := &ParseError{File: p.file, Message: message, Hint: hint}
	if n != nil {
		e.Line, e.Column = n.Line, n.Column
	}
	return e
}

// failField returns an error at the node for the error of a check.
func (p *parser) failField(n *yaml.Node, err error) *ParseError {
	if f := (*FieldError)(nil); errors.As(err, &f) {
		message := f.Problem
		if f.Field != "" {
			message = f.Field + " " + f.Problem
		}
		return p.fail(n, message, f.Hint)
	}
	return p.fail(n, err.Error(), "")
}

var yamlPlace = regexp.MustCompile(`^yaml: (?:line (\d+): )?`)

// syntax converts an error of the YAML library to a ParseError.
func (p *parser) syntax(err error) *ParseError {
	text := err.Error()
	e := &ParseError{File: p.file, Message: text, Hint: "this is not well-formed YAML; check indentation, quotes and brackets"}
	if m := yamlPlace.FindStringSubmatch(text); m != nil {
		e.Line, _ = strconv.Atoi(m[1])
		e.Message = strings.TrimPrefix(text, m[0])
	}
	line := p.sourceAt(max(e.Line, 1), 1)
	for _, h := range syntaxHints {
		if h.line.MatchString(line) {
			e.Hint = h.hint
			break
		}
	}
	return e
}

// document decodes exactly one document and returns its root node.
func (p *parser) document(data []byte) (*yaml.Node, error) {
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	var doc, second yaml.Node
	if err := decoder.Decode(&doc); errors.Is(err, io.EOF) {
		return nil, p.fail(nil, "the document is empty", "begin with name: and transitions:")
	} else if err != nil {
		return nil, p.syntax(err)
	}
	err := decoder.Decode(&second)
	if err == nil && len(second.Content) == 1 && second.Content[0].ShortTag() == "!!null" { // a last ---
		err = decoder.Decode(&second)
	}
	if err == nil {
		return nil, p.fail(&second, "a second document begins here", "put each specification into its own file")
	} else if !errors.Is(err, io.EOF) {
		return nil, p.syntax(err)
	}
	if doc.Kind != yaml.DocumentNode || len(doc.Content) != 1 {
		return nil, p.fail(&doc, "the document is empty", "begin with name: and transitions:")
	}
	return doc.Content[0], nil
}

// target returns the node that an alias stands for, and any other node as it is.
func target(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode && n.Alias != nil {
		return n.Alias
	}
	return n
}

// text returns a scalar as it is written, so that numbers and words like yes may be names. It
// refuses null, which is nearly always an omission.
func (p *parser) text(field string, n *yaml.Node) (string, error) {
	v := target(n)
	if v.Kind != yaml.ScalarNode {
		return "", p.fail(n, field+" must be one value, not "+kindName(v), "")
	}
	switch v.ShortTag() {
	case "!!null":
		return "", p.fail(n, field+" has no value", "give one, or quote it if null is meant as a name")
	case "!!str", "!!int", "!!float", "!!bool", "!!timestamp":
		return v.Value, nil
	}
	return "", p.fail(n, fmt.Sprintf("%s has the tag %s", field, quote(v.Tag)), "write plain text")
}

func kindName(n *yaml.Node) string {
	switch n.Kind {
	case yaml.SequenceNode:
		return "a list"
	case yaml.MappingNode:
		return "a map"
	}
	return "this"
}
