package jsonl

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// stamp matches what rotation adds to a name: a number, a date or a time. dateStamp matches those that have a year.
const (
	stamp     = `[._-](?:[0-9][0-9T:._Z-]*|old)`
	dateStamp = `[._-](?:(?:[0-9]{8}|[0-9]{4}[._-][0-9]{2}|[0-9]{2}[._-][0-9]{2}[._-][0-9]{2})[0-9T:._Z-]*|old)`
)

// numbers matches the parts of a name that differ between the files of a log: a hash, or digits with the signs between them.
var numbers = regexp.MustCompile(`[0-9a-f]{16,}|[0-9](?:[0-9T:._-]*[0-9])?`)

// rotation knows which files are the former ones of a log.
//
// A name such as worker-2.log may be that of a rotated worker.log, or of another program's log. So it counts only once the file
// that was read has turned up under a name like it.
type rotation struct {
	// file and pattern are the keys file and rotated. example is cursor.RotatedAs.
	file, pattern, example string
}

// former returns the rotated files that are not empty, the oldest first.
func (r rotation) former() ([]entry, error) {
	return steadily(func() ([]entry, error) {
		paths, err := r.beside(usualNames(dateStamp))
		if r.pattern != "" {
			paths, err = filepath.Glob(r.pattern)
		}
		if err != nil {
			return nil, err
		}
		alike, err := r.alike()
		return r.entriesOf(append(paths, alike...)), err
	})
}

// missingBetween returns the name of a file that the numbers of two others show to be missing, such as app.log.2 between app.log.3
// and app.log.1, or "". The present file has the number 0, unless the numbers rise with the time.
func (r rotation) missingBetween(older, newer fs.FileInfo) string {
	former, _ := r.former() // the next look at the files reports an error
	i := indexOf(former, older)
	if i < 0 {
		return ""
	}
	from, to, name := generation(former[i].path), 0, stemOf(unpackedName(former[i].path))
	if from <= 0 || !slices.ContainsFunc(r.names(), func(path string) bool { return filepath.Base(path) == name }) {
		return ""
	}
	if next := indexOf(former, newer); next >= 0 {
		if to = generation(former[next].path); to <= 0 {
			return ""
		}
	} else if i > 0 && generation(former[i-1].path) == from-1 {
		return ""
	}
	dir := filepath.Dir(former[i].path)
	paths, _ := filesIn(dir, regexp.QuoteMeta(name)+`\.[0-9]+`) // with the empty ones
	for n := min(from, to) + 1; n < max(from, to); n++ {
		if !slices.ContainsFunc(paths, func(path string) bool { return generation(path) == n }) {
			return filepath.Join(dir, name+"."+strconv.Itoa(n))
		}
	}
	return ""
}

// doubtful returns the files whose names may be those of rotated files, and that do not count as such.
func (r rotation) doubtful(former []entry) []entry {
	if r.pattern != "" {
		return nil
	}
	paths, _ := r.beside(usualNames(stamp))
	return slices.DeleteFunc(r.entriesOf(paths), func(e entry) bool { return indexOf(former, e.FileInfo) >= 0 })
}

// neighbours returns all files into which the log may have been renamed.
func (r rotation) neighbours() ([]entry, error) {
	paths, err := r.beside(func(string) string { return ".*" })
	return r.entriesOf(paths), err
}

// names returns the path of the present file, and that of the link to it if there is one.
func (r rotation) names() []string {
	return slices.Compact([]string{resolve(r.file), filepath.Clean(r.file)})
}

// entriesOf leaves out the present file, however its path is written.
func (r rotation) entriesOf(paths []string) []entry {
	target := resolve(r.file)
	dir, _ := os.Stat(filepath.Dir(target))
	return entriesOf(slices.DeleteFunc(paths, func(path string) bool {
		if path = resolve(path); filepath.Base(path) != filepath.Base(target) {
			return false
		}
		other, _ := os.Stat(filepath.Dir(path))
		return os.SameFile(dir, other)
	}))
}

// beside returns the files next to the present one, and to a link to it, that match the expression for its name.
func (r rotation) beside(expression func(name string) string) (paths []string, err error) {
	for _, name := range r.names() {
		more, err := filesIn(filepath.Dir(name), expression(filepath.Base(name)))
		if err != nil {
			return nil, err
		}
		paths = append(paths, more...)
	}
	return paths, nil
}

// usualNames returns the expression for names with a stamp at their end, or with inner before their extension.
func usualNames(inner string) func(string) string {
	return func(name string) string {
		ext := regexp.QuoteMeta(filepath.Ext(name))
		return regexp.QuoteMeta(stemOf(name)) + `(?:` + ext + stamp + `|` + inner + ext + `)`
	}
}

func stemOf(path string) string { return strings.TrimSuffix(filepath.Base(path), filepath.Ext(path)) }

// alike returns the files whose names differ from that of the example only in their numbers. The numbers in the name of the
// present file must stay, unless the example lacks them: then a link leads to one numbered file after another.
func (r rotation) alike() ([]string, error) {
	if r.example == "" {
		return nil, nil
	}
	dir, example, target := filepath.Dir(r.example), unpackedName(filepath.Base(r.example)), resolve(r.file)
	stem := stemOf(target)
	rest, keeps := strings.CutPrefix(example, stem)
	if keeps && (len(numbers.FindAllString(example, -1)) > len(numbers.FindAllString(stem, -1)) || rest != "" && strings.Contains("._-", rest[:1])) {
		return filesIn(dir, regexp.QuoteMeta(stem)+withAnyNumbers(rest))
	}
	paths, err := filesIn(dir, withAnyNumbers(example)+`(?:`+stamp+`)?`)
	present, failure := os.Stat(target)
	return slices.DeleteFunc(paths, func(path string) bool { // the link has yet to get to it
		name, own := filepath.Base(path), filepath.Base(target)
		info, err := os.Stat(path)
		return failure == nil && err == nil && target != filepath.Clean(r.file) && info.ModTime().After(present.ModTime()) &&
			cmp.Or(cmp.Compare(len(name), len(own)), cmp.Compare(name, own)) > 0
	}), err
}

func withAnyNumbers(name string) string {
	parts := numbers.Split(name, -1)
	for i := range parts {
		parts[i] = regexp.QuoteMeta(parts[i])
	}
	return strings.Join(parts, `(?:`+numbers.String()+`)`)
}

// filesIn returns the files of a directory whose names match an expression, packed or not.
func filesIn(dir, expression string) (paths []string, err error) {
	match, err := regexp.Compile(`^` + expression + `(?:` + packedSuffix + `)?$`)
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if match.MatchString(e.Name()) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return paths, err
}
