package amend

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// textEdit replaces the bytes [from, to) of a document's text with text. The zero value changes nothing.
type textEdit struct {
	from, to int
	text     string
}

func insert(at int, text string) textEdit { return textEdit{at, at, text} }

var errNotation = errors.New("the file has an anchor, an alias or a value of several lines there; change it by hand")

// edited returns the bytes of the file with the edits applied, in its own encoding and with its own line breaks. The edits must not
// overlap.
func (d *yamlDocument) edited(edits []textEdit) ([]byte, error) {
	slices.SortStableFunc(edits, func(a, b textEdit) int { return cmp.Compare(a.from, b.from) })
	var b strings.Builder
	done := 0
	for _, e := range edits {
		b.WriteString(d.text[done:e.from] + strings.ReplaceAll(e.text, "\n", d.newline))
		done = e.to
	}
	return d.encoding.NewEncoder().Bytes([]byte(b.String() + d.text[done:]))
}

// scalar formats a text as a YAML or JSON value for this document, with quotes if it needs them.
func (d *yamlDocument) scalar(text string) string {
	return transitionNotation{json: d.json}.scalar(text)
}

// indentation returns the spaces with which a line begins.
func (d *yamlDocument) indentation(i int) string {
	text := d.line(i)
	return text[:len(text)-len(strings.TrimLeft(text, " "))]
}

// commentAbove returns the edit that inserts a comment above the line i. The edit is empty if the comment is, or if the document is JSON.
func (d *yamlDocument) commentAbove(i int, comment string) textEdit {
	if d.json || comment == "" {
		return textEdit{}
	}
	return insert(d.starts[i], d.indentation(i)+"# "+oneLine(comment)+"\n")
}

// setField returns the edits that set the field name of the map m to value, which is already formatted as YAML, with a comment above it. A
// new field goes before the key transitions, parts, require or expect, or else first.
func (d *yamlDocument) setField(m *yaml.Node, name, value, comment string) ([]textEdit, error) {
	if m.Kind != yaml.MappingNode {
		return nil, errNotation
	}
	if key, old := field(m, name); key != nil {
		end, err := d.endOfValue(old)
		return []textEdit{d.commentAbove(key.Line-1, comment), {d.offset(old), end, value}}, err
	}
	text := d.scalar(name) + ": " + value
	if len(m.Content) == 0 {
		return []textEdit{d.commentAbove(m.Line-1, comment), insert(d.offset(m)+len("{"), text)}, nil
	}
	transitions, _ := field(m, "transitions")
	parts, _ := field(m, "parts")
	require, _ := field(m, "require")
	expect, _ := field(m, "expect")
	next := cmp.Or(transitions, parts, require, expect, m.Content[0])
	i := next.Line - 1
	indent := strings.Repeat(" ", next.Column-1)
	switch {
	case m.Style&yaml.FlowStyle != 0:
		return []textEdit{d.commentAbove(i, comment), insert(d.offset(next), text+", ")}, nil
	case d.indentation(i) != indent: // the key follows a dash
		return []textEdit{d.commentAbove(i, comment), insert(d.offset(next), text+"\n"+indent)}, nil
	}
	for i > 0 && strings.HasPrefix(d.line(i-1), indent+"#") { // the next field keeps its comments
		i--
	}
	return []textEdit{d.commentAbove(i, comment), insert(d.starts[i], indent+text+"\n")}, nil
}

// endOfValue returns the byte offset just after a scalar, an alias or a list in brackets. It returns errNotation for a value that it cannot
// delimit.
func (d *yamlDocument) endOfValue(n *yaml.Node) (int, error) {
	at := d.offset(n)
	quoted := n.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0
	switch {
	case n.Anchor != "":
	case n.Kind == yaml.SequenceNode:
		if _, closing, found := d.closingOf(n); found && n.Style&yaml.FlowStyle != 0 {
			return closing + 1, nil
		}
	case quoted, n.Kind == yaml.AliasNode:
		return at + len(token.FindString(d.text[at:])), nil
	case strings.HasPrefix(d.text[at:], n.Value):
		return at + len(n.Value), nil
	}
	return 0, errNotation
}

// commentOut returns the edits that turn an element of a list into a comment, below a comment with the text why. In JSON, they only remove
// the element.
func (d *yamlDocument) commentOut(list, element *yaml.Node, why string) []textEdit {
	if list.Style&yaml.FlowStyle == 0 {
		b := d.blockOf(element)
		edits := []textEdit{d.commentAbove(b.first, why)}
		for i := b.first; i <= b.last; i++ {
			if strings.TrimSpace(d.line(i)) != "" {
				edits = append(edits, insert(d.starts[i]+min(len(b.indent), len(d.indentation(i))), "# "))
			}
		}
		return edits
	}
	from := d.offset(element)
	_, closing, found := d.closingOf(element)
	if !found {
		return nil // the caller notices when it checks the edited document
	}
	to := closing + 1
	edits := []textEdit{d.commentAbove(list.Line-1, why), d.commentAbove(list.Line-1, d.text[from:to])}
	const space = " \t\r\n"
	before := strings.TrimRight(d.text[:from], space)
	after := strings.TrimLeft(d.text[to:], space)
	if strings.HasPrefix(after, ",") {
		to = len(d.text) - len(strings.TrimLeft(after[1:], space))
	} else if d.json && strings.HasSuffix(before, ",") { // YAML allows a comma at the end
		from = len(before) - 1
	}
	return append(edits, textEdit{from, to, ""})
}
