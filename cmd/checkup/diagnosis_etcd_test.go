package checkup

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"thermocline/cmd/console/survey"
)

func TestTheRemedyForAFullEtcdIsNoRepeat(t *testing.T) {
	full := survey.Finding{What: "T" + survey.EtcdFull[1:] + ".", Do: "Compact and defragment etcd."}
	respond := func(*http.Request) (*http.Response, error) {
		w := httptest.NewRecorder()
		err := json.NewEncoder(w).Encode(survey.Cluster{Asked: 1, Findings: []survey.Finding{full}})
		return w.Result(), err
	}

	found, _ := diagnosis(t.Context(), "http://127.0.0.1", respond, []Finding{{Found: survey.EtcdFull}})
	if len(found) != 1 || found[0].Found != full.What {
		t.Errorf("expected the cluster's finding, found %+v", found)
	}
}
