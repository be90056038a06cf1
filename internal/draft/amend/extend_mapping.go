package amend

import (
	"errors"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// StepPath returns the path of the entry with the index i in the list steps of a mapping.
func StepPath(i int) Path { return Path{"steps", strconv.Itoa(i)} }

// Text returns the text at a path, or "".
func (m *Mapping) Text(path Path) string {
	if n := m.doc.at(path); n != nil {
		return n.Value
	}
	return ""
}

// List returns the texts of the list at a path. It returns nil only if there is no list.
func (m *Mapping) List(path Path) []string {
	n := m.doc.at(path)
	if n == nil || n.Kind != yaml.SequenceNode {
		return nil
	}
	texts := []string{}
	for _, element := range n.Content {
		texts = append(texts, element.Value)
	}
	return texts
}

// Leaves returns the paths of all scalars in the map at path and in its nested maps, relative to path. If path leads to a scalar, the
// result is one empty path.
func (m *Mapping) Leaves(path Path) (leaves []Path) {
	n := m.doc.at(path)
	if n != nil && n.Kind == yaml.ScalarNode {
		return []Path{nil}
	}
	for i := 0; n != nil && n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		key := n.Content[i].Value
		for _, rest := range m.Leaves(path.To(key)) {
			leaves = append(leaves, Path{key}.To(rest...))
		}
	}
	return leaves
}

// SetText returns the mapping with a text at a path. It creates the field and the maps above it if necessary.
func (m *Mapping) SetText(path Path, text string) (*Mapping, error) {
	return m.edited(m.doc.put(path, m.doc.scalar(text)))
}

// SetList returns the mapping with texts as the list at a path. In a list with dashes, an element that stays keeps its line as it is
// written.
func (m *Mapping) SetList(path Path, texts []string) (*Mapping, error) {
	list := m.doc.at(path)
	if list == nil || list.Kind != yaml.SequenceNode || list.Style&yaml.FlowStyle != 0 {
		return m.edited(m.doc.put(path, m.doc.list(texts)))
	}
	first, last := m.doc.blockOf(list.Content[0]), m.doc.blockOf(list.Content[len(list.Content)-1])
	written := map[string]string{}
	for _, element := range list.Content {
		written[element.Value] = m.doc.line(element.Line - 1)
	}
	e := m.doc.withoutLines(first.first, last.last)
	for _, text := range texts {
		if written[text] == "" {
			written[text] = first.indent + "- " + m.doc.scalar(text)
		}
		e.text += written[text] + "\n"
	}
	return m.edited([]textEdit{e}, nil)
}

// Remove removes the field at a path, which must exist.
func (m *Mapping) Remove(path Path) (*Mapping, error) { return m.edited(m.doc.remove(path)) }

// DropStep returns the mapping with m.Steps[i] commented out, below the given comment.
func (m *Mapping) DropStep(i int, comment string) (*Mapping, error) {
	return m.edited(m.doc.commentOut(m.doc.at(Path{"steps"}), m.stepNode(i), comment), nil)
}

// CopyStep returns the mapping with a copy of from.Steps[i] and of the comment above it. The new step comes last, since the indexes of the
// others are part of the source positions that Spex has stored.
func (m *Mapping) CopyStep(from *Mapping, i int) (*Mapping, error) {
	b := from.doc.blockOf(from.stepNode(i))
	for strings.HasPrefix(from.doc.line(b.first-1), b.indent+"#") {
		b.first--
	}
	lines := []string{""}
	for l := b.first; l <= b.last; l++ {
		lines = append(lines, strings.TrimPrefix(from.doc.line(l), b.indent))
	}
	return m.edited(m.doc.appendLines("steps", lines))
}

// Pause returns the mapping with "paused: true", which makes spex ingest wait.
func (m *Mapping) Pause() (*Mapping, error) {
	return m.edited(m.doc.setField(m.doc.root, "paused", "true", ""))
}

// Resume returns the mapping without the key paused, which Pause has set, and with the next revision.
func (m *Mapping) Resume() (*Mapping, error) {
	resumed, err := m.Remove(Path{"paused"})
	if err != nil {
		return nil, err
	}
	return resumed.Revise()
}

// edited returns the mapping with the edits applied. It returns err if that is not nil, so that it can wrap a call that makes edits.
func (m *Mapping) edited(edits []textEdit, err error) (*Mapping, error) {
	if err != nil {
		return nil, err
	}
	data, err := m.doc.edited(edits)
	if err != nil {
		return nil, err
	}
	next, err := NewMapping(data)
	if err != nil {
		return nil, errors.Join(errNotation, err)
	}
	next.Changes = m.Changes
	return next, nil
}
