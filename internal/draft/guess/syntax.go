package guess

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/ingest/schema"
)

// list writes texts for YAML, sorted and with a comment. It returns "" for nil.
func list(texts []string, comment string) string {
	if texts == nil {
		return ""
	}
	var written []string
	for _, text := range slices.Sorted(slices.Values(texts)) {
		written = append(written, inFlow(text))
	}
	return "[" + strings.Join(written, ", ") + "]  # " + comment
}

// idOf returns the id of an instance, from the columns of a row that have its key.
func idOf(n *Node, row string, columns []string) string {
	var parts []string
	for _, c := range columns {
		parts = append(parts, "string("+field(row, c)+")")
	}
	return strconv.Quote(n.Name+"-") + " + " + strings.Join(parts, ` + ":" + `)
}

func all(conditions ...string) string {
	if len(conditions) == 0 {
		return "true"
	}
	return strings.Join(conditions, " && ")
}

func action(name string) string { return scalar(strconv.Quote(name)) }

var (
	identifier = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)
	reserved   = vocabularyOf("in as break const continue else false for function if import let loop namespace null package return true var void while")
	// needsQuotes finds more than the texts that YAML takes only with quotes.
	needsQuotes = regexp.MustCompile(`^[^A-Za-z(]|: | #|[: ]$|^(?i:null|false|yes|no|on|off)$`)
)

// field selects a member, in the language of mappings and in that of rules. In a row of a mapping, the member of a document is null
// if a key is missing.
func field(of, name string) string {
	if column, keys := schema.Member(name); len(keys) > 0 && strings.HasPrefix(of, "e.") {
		value := field(of, column)
		for _, key := range keys {
			selection := field("", key)
			value += selection[:1] + "?" + selection[1:]
		}
		return value + ".orValue(null)"
	}
	if identifier.MatchString(name) && !reserved.has(name) {
		return of + "." + name
	}
	return of + "[" + strconv.Quote(name) + "]"
}

// scalar writes a text for YAML.
func scalar(text string) string {
	switch {
	case strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }):
		return strconv.Quote(text)
	case needsQuotes.MatchString(text):
		return "'" + strings.ReplaceAll(text, "'", "''") + "'"
	}
	return text
}

// inFlow is scalar within braces or brackets.
func inFlow(text string) string {
	if written := scalar(text); written != text || !strings.ContainsAny(text, ",[]{}?:") {
		return written
	}
	return "'" + strings.ReplaceAll(text, "'", "''") + "'"
}
