package aqueduct

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestALongReasonIsCutBetweenCharactersWithAMark(t *testing.T) {
	fitting := strings.Repeat("🦀", 256)
	equal(t, asReason(errors.New(fitting)), fitting)
	equal(t, asReason(errors.New(fitting+"a")), strings.Repeat("🦀", 255)+"…")
}

func TestAQuotaIsKnownByTheCauseOrByTheWordsOfProtocol18(t *testing.T) {
	for fields, quota := range map[string]string{
		`"message":"no room","cause":{"kind":"quota","name":"a"}`:        "a",
		`"message":"no room","cause":{"kind":"queue_full","name":"a"}`:   "",
		`"message":"quota 'b' has reached its max_channels of 1"`:        "b",
		`"message":"user 'quota' lacks the right manage on channel 'c'"`: "",
	} {
		url := mock(t, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusForbidden)
			must(io.WriteString(w, `{"error":{"code":"not_allowed","hint":"",`+fields+`}}`))
		})
		r := rigOf(t, Config{URLs: []string{url}})
		_, err := r.Publish(r.ctx, "c", 1, nil)
		var e *Error
		equal(t, errors.As(err, &e), true)
		equal(t, []string{e.Code, e.Quota}, []string{"not_allowed", quota})
	}
}

func TestAQueueThatAQuotaLeavesIncompleteIsRefused(t *testing.T) {
	t.Parallel()
	r := connect(t)
	path := "/v1/quotas/" + r.name
	quota := object{"channels": []string{r.name + "*"}, "max_channels": 1}
	check(caller(r.call).change(r.ctx, "PUT", path, quota).orNil())
	defer r.remove(path)
	_, err := NewQueue[int](r.ctx, r.Client, r.name, &QueueOptions{KeepResults: time.Hour})
	says(t, err, "max_channels")
}
