package serve

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"
)

// truthWords are the words of YAML 1.1 for true and false, which people write besides those.
var truthWords = map[string]string{"yes": "true", "on": "true", "no": "false", "off": "false"}

// setSetting sets a flag from the environment or the file.
func setSetting(cmd *cobra.Command, f *pflag.Flag, text string) error {
	isSwitch := f.Value.Type() == "bool"
	if word, ok := truthWords[strings.ToLower(text)]; ok && isSwitch {
		text = word
	}
	err := cmd.Flags().Set(f.Name, text)
	switch {
	case err == nil:
		return nil
	case isSwitch:
		return fmt.Errorf("want true or false, not %q", text)
	case isInteger(f) && onlyDigits.MatchString(text):
		return fmt.Errorf("%s is too large", text)
	case isInteger(f):
		return fmt.Errorf("want a whole number that is not negative, not %q", text)
	case f.Value.Type() == "float64":
		return fmt.Errorf("want a number, not %q", text)
	}
	return err
}

func isInteger(f *pflag.Flag) bool {
	return slices.Contains([]string{"int", "int32", "int64", "uint", "uint32", "uint64"}, f.Value.Type())
}

// takesList reports whether a flag takes several values, separated by commas.
func takesList(f *pflag.Flag) bool { return f.Value.Type() == "stringSlice" || f.Name == "notify-url" }

// readAsWritten keeps pflag from misreading settings, wherever they come from.
func readAsWritten(flags *pflag.FlagSet) {
	flags.VisitAll(func(f *pflag.Flag) {
		switch {
		case isInteger(f):
			f.Value = decimalValue{f.Value}
		case f.Value.Type() == "stringSlice":
			f.Value = listValue{f.Value}
			if f.DefValue == "[]" {
				f.DefValue = "" // the help knows the empty lists of pflag's own types only
			}
		}
	})
}

var (
	onlyDigits    = regexp.MustCompile(`^[0-9]+$`)
	leadingZeros  = regexp.MustCompile(`^([+-]?)0[0_]*([0-9])`)
	listSeparator = regexp.MustCompile(`"[^"]*"|\s*[,\r\n]\s*`)
)

// decimalValue reads 010 as ten. pflag takes it for an octal number.
type decimalValue struct{ pflag.Value }

func (v decimalValue) Set(text string) error {
	return v.Value.Set(leadingZeros.ReplaceAllString(text, "$1$2"))
}

// listValue takes line breaks like commas, and drops the blanks around both, except within quotes. pflag
// ignores all lines but the first.
type listValue struct{ pflag.Value }

func (v listValue) Set(text string) error {
	return v.Value.Set(listSeparator.ReplaceAllStringFunc(strings.TrimSpace(text), func(found string) string {
		if found[0] == '"' {
			return found
		}
		return ","
	}))
}

// settingText returns a value of the file in the form of a flag: a scalar, or a list with commas.
func settingText(f *pflag.Flag, v *yaml.Node) (string, error) {
	items := []*yaml.Node{v}
	if v.Kind == yaml.SequenceNode {
		items = v.Content
	}
	if len(items) > 1 && !takesList(f) {
		return "", errors.New("want one value, not a list")
	}
	var texts []string
	for _, item := range items {
		switch item = unalias(item); {
		case item.Kind != yaml.ScalarNode && item == v:
			return "", errors.New("want a value or a list")
		case item.Kind != yaml.ScalarNode:
			return "", fmt.Errorf("want plain values in the list (line %d)", item.Line)
		case !strings.HasPrefix(item.Tag, "!!") || item.Tag == "!!binary":
			return "", fmt.Errorf("the tag %s has no meaning here: write the value itself", item.Tag)
		case item.Tag != "!!null":
			texts = append(texts, item.Value)
		}
	}
	return strings.Join(texts, ","), nil
}

func unalias(n *yaml.Node) *yaml.Node {
	if n.Alias != nil {
		return n.Alias
	}
	return n
}
