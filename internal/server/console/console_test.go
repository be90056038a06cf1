package console

import (
	"io/fs"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/report/triage"
)

func serve(method, path, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	NewHandler().ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(body)))
	return w
}

func TestPagesAreServed(t *testing.T) {
	h := NewHandler()
	for path, owned := range map[string]bool{
		"/": true, "/main.js": true, "/pages/overview.js": true,
		"/pages": false, "/v1/version": false, "/healthz": false, "/../console.go": false, "/nothing.js": false, "": false,
	} {
		if h.Owns(path) != owned {
			t.Errorf("Owns(%q) is %v", path, !owned)
		}
	}
	for path, kind := range map[string]string{"/": "text/html", "/main.js": "text/javascript", "/style.css": "text/css", "/icon.svg": "image/svg+xml"} {
		w := serve("GET", path, "")
		if w.Code != http.StatusOK || !strings.HasPrefix(w.Header().Get("Content-Type"), kind) {
			t.Errorf("%s: status %d, type %s", path, w.Code, w.Header().Get("Content-Type"))
		}
		if policy := w.Header().Get("Content-Security-Policy"); !strings.Contains(policy, "default-src 'none'") || !strings.Contains(policy, "trusted-types 'none'") {
			t.Errorf("%s: policy %q", path, policy)
		}
	}
	if w := serve("POST", "/", ""); w.Code != http.StatusMethodNotAllowed || w.Header().Get("Allow") == "" {
		t.Errorf("POST: status %d", w.Code)
	}
}

// All that a page names is there, and it names nothing elsewhere.
func TestPagesAreWhole(t *testing.T) {
	module := regexp.MustCompile(`(?m)^(?:import|export) .*from '([^']+)'`)
	markup := regexp.MustCompile(`innerHTML|outerHTML|insertAdjacentHTML|document\.write|\beval\(`)
	err := fs.WalkDir(assets, "assets", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := assets.ReadFile(path)
		if err != nil {
			return err
		}
		text := strings.ReplaceAll(string(data), "http://www.w3.org/2000/svg", "")
		if strings.Contains(text, "http://") || strings.Contains(text, "https://") {
			t.Errorf("%s names another server", path)
		}
		if at := markup.FindString(text); at != "" {
			t.Errorf("%s uses %s", path, at)
		}
		// The browser asks for all modules at once, and not for each after the one that names it.
		page, _ := assets.ReadFile("assets/index.html")
		if name := strings.TrimPrefix(path, "assets/"); strings.HasSuffix(name, ".js") && !strings.Contains(string(page), `="`+name+`"`) {
			t.Errorf("index.html does not preload %s", name)
		}
		dir := path[:strings.LastIndexByte(path, '/')]
		for _, m := range module.FindAllStringSubmatch(text, -1) {
			to := dir + "/" + strings.TrimPrefix(m[1], "./")
			if up, ok := strings.CutPrefix(m[1], "../"); ok {
				to = dir[:strings.LastIndexByte(dir, '/')] + "/" + up
			}
			if _, err := fs.Stat(assets, to); err != nil {
				t.Errorf("%s imports %s: %v", path, m[1], err)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestHeadingsAreThoseOfTheCommand(t *testing.T) {
	script, err := assets.ReadFile("assets/unchecked.js")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(script), "export const tasks = ")
	table, _, _ = strings.Cut(table, ";\n")
	var tasks []triage.Task
	for _, m := range regexp.MustCompile(`\['(.*)', '(.*)'\]`).FindAllStringSubmatch(table, -1) {
		tasks = append(tasks, triage.Task{Name: m[1], Heading: m[2]})
	}
	if !slices.Equal(tasks, triage.Tasks()) {
		t.Errorf("the page has %q, want %q", tasks, triage.Tasks())
	}
}

// A proxy may serve the console under a path.
func TestNoAddressBeginsAtTheRoot(t *testing.T) {
	rooted := regexp.MustCompile("(?:[\"'`]|url\\()/\\w+[/.]")
	err := fs.WalkDir(assets, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := assets.ReadFile(path)
		if found := rooted.Find(text); found != nil {
			t.Errorf("%s has %s", path, found)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
