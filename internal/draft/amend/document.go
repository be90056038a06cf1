package amend

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
)

// yamlDocument is the text of a valid specification or mapping, with its YAML tree and the offsets of its lines. It is never changed: its
// methods compute edits as byte offsets into text, and edited returns the bytes of the changed file.
type yamlDocument struct {
	// text is UTF-8 without a byte order mark. encoding restores the form of the file.
	text     string
	encoding encoding.Encoding
	root     *yaml.Node
	// starts and ends have the byte offsets in text at which each line begins and ends, without its line break.
	starts, ends []int
	// newline is the line break that the file uses.
	newline string
	// json is set if the document is JSON, and must stay so.
	json bool
}

// lineBreak matches what the YAML library counts as the end of a line.
var lineBreak = regexp.MustCompile("\r\n|[\r\n\u0085\u2028\u2029]")

func readDocument(data []byte) (*yamlDocument, error) {
	d := &yamlDocument{encoding: encoding.Nop, starts: []int{0}}
	for mark, e := range map[string]encoding.Encoding{
		"\ufeff": unicode.UTF8BOM, "\xff\xfe": unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM), "\xfe\xff": unicode.UTF16(unicode.BigEndian, unicode.ExpectBOM),
	} {
		if bytes.HasPrefix(data, []byte(mark)) {
			d.encoding = e
		}
	}
	text, err := d.encoding.NewDecoder().Bytes(data)
	if err != nil {
		return nil, err
	}
	var top yaml.Node
	if err := yaml.Unmarshal(text, &top); err != nil {
		return nil, err
	}
	d.text, d.root, d.json = string(text), top.Content[0], json.Valid(text)
	for _, at := range lineBreak.FindAllStringIndex(d.text, -1) {
		d.ends, d.starts = append(d.ends, at[0]), append(d.starts, at[1])
		if found := d.text[at[0]:at[1]]; found[0] < utf8.RuneSelf {
			d.newline = cmp.Or(d.newline, found)
		}
	}
	d.ends, d.newline = append(d.ends, len(d.text)), cmp.Or(d.newline, "\n")
	return d, nil
}

// line returns the text of the line i, counted from 0.
func (d *yamlDocument) line(i int) string { return d.text[d.starts[i]:d.ends[i]] }

// offset returns the byte offset in d.text at which a node begins.
func (d *yamlDocument) offset(n *yaml.Node) int {
	return d.starts[n.Line-1] + len(string([]rune(d.line(n.Line - 1))[:n.Column-1]))
}

// field returns the key and the value of a field of a map, or nil.
func field(n *yaml.Node, name string) (key, value *yaml.Node) {
	for i := 0; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		if n.Content[i].Value == name {
			return n.Content[i], n.Content[i+1]
		}
	}
	return nil, nil
}

// system returns the YAML map of the part with an index, or the root of the document for noPart.
func (d *yamlDocument) system(part int) *yaml.Node {
	_, parts := field(d.root, "parts")
	if part == noPart || parts == nil || part >= len(parts.Content) {
		return d.root
	}
	return parts.Content[part]
}

// addTransitionLines returns the bytes of the document with each of lines appended to its list of transitions, and with the further edits
// applied.
func (d *yamlDocument) addTransitionLines(lines []transitionLine, edits ...textEdit) ([]byte, error) {
	byPart := map[int][]transitionLine{}
	for _, l := range lines {
		byPart[l.part] = append(byPart[l.part], l)
	}
	for _, part := range slices.Sorted(maps.Keys(byPart)) {
		switch key, list := field(d.system(part), "transitions"); {
		case list == nil || list.Kind != yaml.SequenceNode:
			return nil, errors.New("the list of transitions is missing, or is an alias; add it by hand")
		case list.Style&yaml.FlowStyle != 0:
			edits = append(edits, d.inBrackets(key, list, byPart[part])...)
		default:
			edits = append(edits, d.belowDashes(list, byPart[part]))
		}
	}
	return d.edited(edits)
}

// dash matches the beginning of an element of a list without brackets.
var dash = regexp.MustCompile(`^( *)-( +|$)`)

// blockElement locates an element of a YAML list in block style (with dashes): its first and last line, and the spaces before (indent) and
// after (gap) its dash.
type blockElement struct {
	first, last int
	indent, gap string
}

func (d *yamlDocument) blockOf(element *yaml.Node) blockElement {
	first, indent, gap := element.Line-1, "", " "
	for ; first > 0; first-- { // the dash may have a line of its own
		if m := dash.FindStringSubmatch(d.line(first)); m != nil && len(m[1]) < element.Column-1 {
			indent, gap = m[1], cmp.Or(m[2], gap)
			break
		}
	}
	last := first
	for i := first + 1; i < len(d.starts); i++ {
		if content := strings.TrimSpace(d.line(i)); content == "" || content[0] == '#' {
			continue
		} else if !strings.HasPrefix(d.line(i), indent+" ") && content[0] != ']' && content[0] != '}' {
			break
		}
		last = i
	}
	return blockElement{first, last, indent, gap}
}

// belowDashes returns the edit that appends lines to a list in block style. Comments after the last element stay after the new ones, since
// they may be about what follows.
func (d *yamlDocument) belowDashes(list *yaml.Node, lines []transitionLine) textEdit {
	b := d.blockOf(list.Content[len(list.Content)-1])
	indent, gap := b.indent, b.gap
	form, text := notationOf(list, d.json), ""
	for i, l := range lines {
		text += form.comment(lines, i, indent) + "\n" + indent + "-" + gap + strings.ReplaceAll(form.element(l), "\n", "\n "+indent+gap)
	}
	return insert(d.ends[b.last], text)
}

// token matches a comment, a text in quotes, a bracket or other sign, or a word, in which quotes and # mean nothing.
var token = regexp.MustCompile(`#[^\r\n\x{85}\x{2028}\x{2029}]*|"(?:\\[\s\S]|[^"\\])*"|'(?:''|[^'])*'|[\[\]{},:]|[^\s\[\]{},]+`)

// closingOf returns the offset of the bracket that closes a list or a map, and the end of the last token before that.
func (d *yamlDocument) closingOf(n *yaml.Node) (end, closing int, found bool) {
	end = d.offset(n)
	depth := 0
	for at := end; ; {
		m := token.FindStringIndex(d.text[at:])
		if m == nil {
			return 0, 0, false
		}
		closing, at = at+m[0], at+m[1]
		sign := d.text[closing]
		if sign == '[' || sign == '{' {
			depth++
		} else if sign == ']' || sign == '}' {
			if depth--; depth == 0 {
				return end, closing, true
			}
		}
		if sign != '#' {
			end = at
		}
	}
}

// inBrackets returns the edits that append lines to a list in flow style (in brackets). key is the key whose value the list is.
func (d *yamlDocument) inBrackets(key, list *yaml.Node, lines []transitionLine) []textEdit {
	end, closing, found := d.closingOf(list)
	if !found {
		return nil // the caller notices when it checks the edited document
	}
	indent := strings.Repeat(" ", key.Column+1)
	if n := len(list.Content); n > 0 {
		last := list.Content[n-1]
		if before := d.text[d.starts[last.Line-1]:d.offset(last)]; strings.TrimSpace(before) == "" {
			indent = before
		}
	}
	form, comma, elements := notationOf(list, d.json), insert(end, ""), make([]string, len(lines))
	for i, l := range lines {
		elements[i] = form.comment(lines, i, indent) + "\n" + indent + form.element(l)
	}
	added := insert(end, strings.Join(elements, ","))
	if d.text[end-1] == ',' {
		added.text += ","
	} else if len(list.Content) > 0 {
		comma.text = ","
	}
	if at := lineBreak.FindStringIndex(d.text[end:closing]); at != nil { // a comment stays in its line
		added = insert(end+at[0], added.text)
	}
	return []textEdit{comma, added}
}
