package amend

import (
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Path leads to a value in a document. Each element is the key of a map, or the index in a list as a decimal number: Path{"steps", "0",
// "once"}.
type Path []string

// To returns a new path that continues p with keys.
func (p Path) To(keys ...string) Path { return slices.Concat(p, keys) }

// at returns the value at a path, or nil.
func (d *yamlDocument) at(path Path) *yaml.Node {
	n := d.root
	for _, key := range path {
		if i, err := strconv.Atoi(key); err == nil && n.Kind == yaml.SequenceNode && i < len(n.Content) {
			n = n.Content[i]
		} else if _, n = field(n, key); n == nil {
			return nil
		}
	}
	return n
}

// put returns the edits that set the field at a path to value, which is already formatted as YAML. It creates the maps above the field if
// necessary. A new field comes last in its map.
func (d *yamlDocument) put(path Path, value string) ([]textEdit, error) {
	above, name := path[:len(path)-1], path[len(path)-1]
	owner := d.at(above)
	text := d.scalar(name) + ": " + value
	switch {
	case owner == nil:
		return d.put(above, "{"+text+"}")
	case owner.Kind != yaml.MappingNode, len(owner.Content) == 0, d.at(path) != nil:
		return d.setField(owner, name, value, "")
	case owner.Style&yaml.FlowStyle != 0:
		end, _, _ := d.closingOf(owner)
		if d.text[end-1] == ',' {
			return []textEdit{insert(end, " "+text)}, nil
		}
		return []textEdit{insert(end, ", "+text)}, nil
	}
	last := owner.Content[len(owner.Content)-2]
	return []textEdit{insert(d.ends[d.lastLineOf(last)], "\n"+strings.Repeat(" ", last.Column-1)+text)}, nil
}

// lastLineOf returns the index of the last line of the field with a key, in a map without braces.
func (d *yamlDocument) lastLineOf(key *yaml.Node) int {
	last := key.Line - 1
	for i := last + 1; i < len(d.starts); i++ {
		content := strings.TrimSpace(d.line(i))
		if content == "" || content[0] == '#' {
			continue
		}
		depth := len(d.indentation(i)) - (key.Column - 1)
		continues := depth == 0 && strings.ContainsRune("-]}", rune(content[0]))
		if depth <= 0 && !continues {
			break
		}
		last = i
	}
	return last
}

// remove returns the edits that remove the field at a path, together with the maps above it that have no other field.
func (d *yamlDocument) remove(path Path) ([]textEdit, error) {
	above := path[:len(path)-1]
	owner := d.at(above)
	if len(owner.Content) == 2 {
		return d.remove(above)
	}
	key, _ := field(owner, path[len(path)-1])
	next := slices.Index(owner.Content, key) + 2
	beginsLine := len(d.indentation(key.Line-1)) == key.Column-1
	switch {
	case owner.Style&yaml.FlowStyle == 0 && beginsLine:
		return []textEdit{d.withoutLines(key.Line-1, d.lastLineOf(key))}, nil
	case next < len(owner.Content):
		return []textEdit{{d.offset(key), d.offset(owner.Content[next]), ""}}, nil
	}
	end, _, found := d.closingOf(owner)
	if !found {
		return nil, errNotation
	}
	return []textEdit{{len(strings.TrimRight(d.text[:d.offset(key)], ", ")), end, ""}}, nil
}

func (d *yamlDocument) withoutLines(first, last int) textEdit {
	if last+1 == len(d.starts) {
		return textEdit{d.starts[first], len(d.text), ""}
	}
	return textEdit{d.starts[first], d.starts[last+1], ""}
}

// appendLines returns the edits that append lines of text to the top-level list with a name, which it creates if necessary. The list must
// be in block style (with dashes). It indents the lines itself.
func (d *yamlDocument) appendLines(name string, lines []string) ([]textEdit, error) {
	indented := func(indent string) (text string) {
		for _, l := range lines {
			text += strings.TrimRight("\n"+indent+l, " ")
		}
		return text
	}
	_, list := field(d.root, name)
	switch {
	case list == nil && d.root.Style&yaml.FlowStyle == 0:
		last := d.lastLineOf(d.root.Content[len(d.root.Content)-2])
		return []textEdit{insert(d.ends[last], "\n"+name+":"+indented("  "))}, nil
	case list == nil, list.Kind != yaml.SequenceNode, list.Style&yaml.FlowStyle != 0:
		return nil, errNotation
	}
	b := d.blockOf(list.Content[len(list.Content)-1])
	for b.last+1 < len(d.starts) && strings.HasPrefix(d.line(b.last+1), b.indent+"  #") { // the last element keeps its remarks
		b.last++
	}
	return []textEdit{insert(d.ends[b.last], indented(b.indent))}, nil
}

// list formats texts as a list in brackets, such as [paid, sent].
func (d *yamlDocument) list(texts []string) string {
	var names []string
	for _, text := range texts {
		names = append(names, d.scalar(text))
	}
	return "[" + strings.Join(names, ", ") + "]"
}
