package webhook

import (
	"regexp"
	"strings"

	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/text/steptext"
)

// slackText writes a message in the markup of Slack. Names come from programs, so none may become markup that notifies
// people, or a link.
func slackText(m *Message) string {
	escape := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace
	head, body := inert(m.Title), inert(m.Text)
	if !m.stored.IsZero() { // About has made the message, so its names can be told from the words around them
		head, body = title(m, inert), text(m, inert)
	}
	if m.RuleTitle != "" {
		head = describedTitle(m, inert)
		body += ruleNote(m, inert)
	}
	lines := []string{"*" + escape(strings.ReplaceAll(head, "*", "∗")) + "*", escape(body)}
	for line := range strings.Lines(steptext.Prose(m.Diagnosis)) {
		lines = append(lines, escape(inert(strings.TrimSuffix(line, "\n"))))
	}
	last := ""
	if link := m.Link; link != "" {
		if console, page, ok := strings.Cut(link, "#"); ok {
			link = console + "#" + strings.ReplaceAll(page, "@", "%40")
		}
		last = "<" + escape(strings.ReplaceAll(link, "|", "%7C")) + "|Open the web UI>   "
	}
	if m.Command != "" {
		last += escape(code(m.Command))
	}
	if last != "" {
		lines = append(lines, last)
	}
	return strings.Join(lines, "\n")
}

// prose matches words and punctuation in which no chat finds a mention, a link or markup.
var prose = regexp.MustCompile(`^("?[\pL\pN]+([-_'][\pL\pN]+)*"?[.,:;]?( |$))*$`)

// inert returns a text as it is if it is plain, and otherwise as code. Mattermost and Rocket.Chat have no escape for
// mentions, but leave code alone.
func inert(text string) string {
	if text = safetext.Visible(text); prose.MatchString(text) {
		return text
	}
	return code(text)
}

func code(text string) string { return "`" + strings.ReplaceAll(text, "`", "'") + "`" }
