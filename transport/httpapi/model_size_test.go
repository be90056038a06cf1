package httpapi

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestAnOversizedModelIsNotDecoded(t *testing.T) {
	many := strings.Repeat("{},", maxModelObjects)
	for list, refused := range map[string]bool{many + "{}": true, `{"from":"\"` + many + `"}`: false} {
		r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(`{"transitions":[`+list+`]}`))
		r.Header.Set("Content-Type", typeJSON)
		if _, err := readModel(r, "order"); (err != nil) != refused {
			t.Errorf("%.20s: %v", list, err)
		}
	}
}
