package guard

import (
	"cmp"
	"fmt"
	"io"
	"iter"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/spexio/spex/internal/auth"
)

// maxFileBytes bounds a file of tokens or grants.
const maxFileBytes = 64 << 10

func readSmallFile(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	if err != nil {
		return "", err
	}
	if len(data) > maxFileBytes {
		return "", fmt.Errorf("%s is larger than %d bytes", path, maxFileBytes)
	}
	return strings.TrimPrefix(string(data), "\ufeff"), nil
}

// meaningfulLines yields the number and the trimmed text of each line that is neither empty nor begins with #.
func meaningfulLines(text string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		for i, line := range strings.Split(text, "\n") {
			line = strings.TrimSpace(line)
			if line == "" || line[0] == '#' {
				continue
			}
			if !yield(i+1, line) {
				return
			}
		}
	}
}

// namedToken is a line of a token file: a token, perhaps followed by the name of its holder.
type namedToken struct {
	auth.Token
	name string
}

// parseTokens returns the tokens of the good lines, and an error for the first bad line.
func parseTokens(content string) (tokens []namedToken, bad error) {
	for n, line := range meaningfulLines(content) {
		text, name, _ := strings.Cut(line, " ")
		name = strings.TrimSpace(name)
		t, err := auth.ParseToken(text)
		switch {
		case err != nil:
			bad = cmp.Or(bad, fmt.Errorf("line %d: %w; `spex token generate` makes one", n, err))
		case len(name) > auth.MaxNameBytes:
			bad = cmp.Or(bad, fmt.Errorf("line %d: the name after the token has %d bytes, the limit is %d", n, len(name), auth.MaxNameBytes))
		default:
			tokens = append(tokens, namedToken{Token: t, name: cmp.Or(name, t.ID)})
		}
	}
	return tokens, bad
}

// admins has the tokens of the file of --admin-token-file.
type admins struct{ tokenSet }

// load reads the file. If it returns an error, the earlier tokens stay.
func (a *admins) load(path string) error {
	content, err := readSmallFile(path)
	if err != nil {
		return err
	}
	tokens, err := parseTokens(content)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if len(tokens) == 0 {
		return fmt.Errorf("%s: there is no token in it: `spex token generate` makes one", path)
	}
	holders := map[auth.Token]auth.Holder{}
	for _, t := range tokens {
		holders[t.Token] = auth.Holder{ID: t.ID, Name: t.name, Principal: "admin:" + t.name, Hash: t.Hash[:], Rights: auth.All}
	}
	a.replace(holders)
	return nil
}

// tokenSet has tokens that a server knows from files, and not from the catalog. It is safe for concurrent use.
type tokenSet struct {
	mu sync.RWMutex // guards holders
	// The key has the hash too: ids are public, and the file of one team must not displace the token of another.
	holders map[auth.Token]auth.Holder
}

func (s *tokenSet) replace(holders map[auth.Token]auth.Holder) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holders = holders
}

func (s *tokenSet) find(t auth.Token) (auth.Holder, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	h, ok := s.holders[t]
	return h, ok
}

// withID finds the holder of a token by its id alone.
func (s *tokenSet) withID(id string) (auth.Holder, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for t, h := range s.holders {
		if t.ID == id {
			return h, true
		}
	}
	return auth.Holder{}, false
}

// names returns the ids and names of the tokens, for the log. Tokens of --grants-file have their grants too.
func (s *tokenSet) names() string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var list []string
	for _, h := range s.holders {
		name := strings.TrimSuffix(h.ID+" "+h.Name, " "+h.ID)
		if h.Rights != auth.All {
			name += " " + auth.FormatGrants(h.Grants())
		}
		list = append(list, name)
	}
	slices.Sort(list)
	return strings.Join(list, ", ")
}
