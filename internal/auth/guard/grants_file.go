package guard

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// grantee is a line of --grants-file: the tokens in a file have a name and rights.
type grantee struct {
	name, file string
	rights     *auth.Rights
}

// grantees has the tokens that --grants-file leads to. Only one goroutine at a time may load them.
type grantees struct {
	tokenSet
	lines []grantee
	// lastRead has the content of each token file, from the last time that the file could be read.
	lastRead map[string]string
}

// loadLines reads the grants file. A bad line gives no grants, and holds up no change of another line. If the file cannot be read,
// the earlier lines stay.
func (g *grantees) loadLines(path string) error {
	text, err := readSmallFile(path)
	if err != nil {
		return err
	}
	g.lines, err = parseGrantees(text, filepath.Dir(path))
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// loadTokens reads the token file of each line. The files belong to different teams, so a bad file affects no other one.
// A missing file revokes its tokens, and a bad line is skipped. A file that cannot be read keeps its earlier tokens.
func (g *grantees) loadTokens() error {
	var errs []error
	read := map[string]string{}
	holders := map[auth.Token]auth.Holder{}
	for _, line := range g.lines {
		content, err := readSmallFile(line.file)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			errs = append(errs, fmt.Errorf("%s has no token: %w", line.name, err))
		case err != nil:
			errs = append(errs, fmt.Errorf("%s keeps its earlier tokens, if any: %w", line.name, err))
			content = g.lastRead[line.file]
		}
		read[line.file] = content
		tokens, err := parseTokens(content)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", line.file, err))
		}
		for _, t := range tokens {
			if first, taken := holders[t.Token]; taken && first.Name != line.name {
				errs = append(errs, fmt.Errorf("the token %s counts only for %s: give %s a token of its own", t.ID, first.Name, line.name))
				continue
			}
			holders[t.Token] = auth.Holder{ID: t.ID, Name: line.name, Principal: "file:" + line.name, Hash: t.Hash[:], Rights: line.rights}
		}
	}
	g.lastRead = read
	g.replace(holders)
	return errors.Join(errs...)
}

// checkRevocation refuses a request to revoke a token that is in a file. The catalog would forget the token, and it would stay valid.
func (g *grantees) checkRevocation(req any) error {
	revoke, ok := req.(*spexv1.RevokeTokenRequest)
	if !ok {
		return nil
	}
	h, ok := g.withID(revoke.GetId())
	if !ok {
		return nil
	}
	return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT,
		"the token %s is in the file that --grants-file names for %s: remove it there, then revoke it if `spex token list` shows it", h.ID, h.Name)
}

// parseGrantees reads lines of the form NAME FILE GRANT... A relative FILE is in dir.
// It returns the good lines, and an error for the first bad line.
func parseGrantees(text, dir string) (all []grantee, bad error) {
	taken := map[string]bool{}
	for n, line := range meaningfulLines(text) {
		g, err := parseGrantee(strings.Fields(line))
		if err == nil && taken[g.name] {
			err = fmt.Errorf("%s has an earlier line: put all its grants on one line", g.name)
		}
		if err != nil {
			bad = cmp.Or(bad, fmt.Errorf("line %d: %w", n, err))
			continue
		}
		taken[g.name] = true
		if !filepath.IsAbs(g.file) {
			g.file = filepath.Join(dir, g.file)
		}
		all = append(all, g)
	}
	return all, bad
}

func parseGrantee(words []string) (grantee, error) {
	for _, word := range words {
		// Errors repeat the words of a line, so a token must get no further.
		if _, err := auth.ParseToken(word); err == nil {
			return grantee{}, errors.New("it has a token: put the token into a file of its own, and write NAME FILE GRANT")
		}
	}
	if len(words) < 3 {
		return grantee{}, errors.New("write NAME FILE GRANT, for example: billing billing.token writer:shop")
	}
	if len(words[0]) > auth.MaxNameBytes || !utf8.ValidString(words[0]) {
		return grantee{}, fmt.Errorf("the name must be UTF-8, and have at most %d bytes", auth.MaxNameBytes)
	}
	var grants []*typesv1.Grant
	for _, word := range words[2:] {
		grant, err := auth.ParseGrant(word)
		if err != nil {
			return grantee{}, err
		}
		grants = append(grants, grant)
	}
	if err := auth.CheckGrants(grants); err != nil {
		return grantee{}, err
	}
	return grantee{name: words[0], file: words[1], rights: auth.NewRights(grants)}, nil
}
