// Worker handles the events of a proxy, one at a time. Start as many as you like.
//
//	go run worker.go CHANNEL PROXY
//
// NODE_URLS lists the nodes, separated by commas. TOKEN is a user's token, if the cluster needs one.
package main

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

const (
	leaseMs    = 60_000 // It outlasts a failover and several attempts to renew it.
	waitMs     = 2_000
	timeout    = 5 * time.Second // A node that takes longer may hang. Keep it above waitMs.
	renewEvery = time.Second     // After an outage, a new leader waits five seconds for a renewal.
)

// handle is where your work goes. An event can come twice: its source and id identify it.
func handle(event json.RawMessage) error {
	_, err := fmt.Println(string(event))
	return err
}

type fields map[string]any

type answer struct {
	Deliveries []struct {
		Token string
		Event json.RawMessage
	}
	Results []struct{ Error json.RawMessage }
}

type worker struct {
	nodes []string // The first is in use.
	path  string
	name  string
}

func main() {
	urls := os.Getenv("NODE_URLS")
	if len(os.Args) != 3 || !strings.HasPrefix(urls, "http") {
		log.Fatal("usage: NODE_URLS=http://HOST:7403,... go run worker.go CHANNEL PROXY")
	}
	w := worker{
		nodes: strings.Fields(strings.ReplaceAll(urls, ",", " ")),
		path:  fmt.Sprintf("/v1/channels/%s/proxies/%s/", os.Args[1], os.Args[2]),
		name:  fmt.Sprintf("go-%d", os.Getpid()),
	}
	for {
		// If an answer is lost, the repeat with the same id gets the same delivery.
		id := make([]byte, 16)
		must(rand.Read(id))
		pull := fields{"id": hex.EncodeToString(id), "max": 1, "wait_ms": waitMs, "lease_ms": leaseMs}
		for _, delivery := range w.call("pull", pull).Deliveries {
			w.run(delivery.Token, delivery.Event)
		}
	}
}

// run renews the lease while the job runs, and then reports how it ended.
func (w *worker) run(token string, event json.RawMessage) {
	done := make(chan error)
	go func() { done <- handle(event) }()
	var unanswered atomic.Bool
	for {
		select {
		case <-time.After(renewEvery):
			// No renewal waits for the one before, whose node may hang.
			if unanswered.Swap(true) {
				w.nextNode()
			}
			touch := fields{"touch": []string{token}, "lease_ms": leaseMs, "consumer": w.name}
			go func(url string) {
				if result, err := post(url, touch); err != nil {
					log.Printf("a renewal failed: %v", err)
				} else {
					unanswered.Store(false)
					report(touch, result)
				}
			}(w.url("settle"))
		case err := <-done:
			if err == nil {
				w.settle(fields{"ack": []string{token}})
			} else {
				log.Printf("the job failed: %v", err)
				w.settle(fields{"nack": []string{token}, "reason": fmt.Sprintf("%.512s", err)})
			}
			return
		}
	}
}

func (w *worker) settle(request fields) {
	report(request, w.call("settle", request))
}

func report(request fields, settled answer) {
	for _, result := range settled.Results {
		if result.Error != nil {
			log.Printf("%v had no effect: %s", request, result.Error)
		}
	}
}

// call repeats a request at one node after another, until one of them carries it out.
func (w *worker) call(route string, request fields) answer {
	request["consumer"] = w.name
	for {
		result, err := post(w.url(route), request)
		if err == nil {
			return result
		}
		log.Printf("%s failed, trying the next node: %v", w.nodes[0], err)
		w.nextNode()
		time.Sleep(time.Second)
	}
}

func (w *worker) url(route string) string {
	return strings.TrimRight(w.nodes[0], "/") + w.path + route
}

func (w *worker) nextNode() {
	w.nodes = append(w.nodes[1:], w.nodes[0])
}

// post ends the program at a refusal that no repeat can change, such as that of a wrong token.
func post(url string, body fields) (result answer, err error) {
	request := must(http.NewRequest("POST", url, bytes.NewReader(must(json.Marshal(body)))))
	if token := os.Getenv("TOKEN"); token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := (&http.Client{Timeout: timeout}).Do(request)
	if err != nil {
		return result, err
	}
	defer response.Body.Close()
	status := response.StatusCode
	if status == 200 {
		err = json.NewDecoder(response.Body).Decode(&result)
		return result, err
	}
	text, _ := io.ReadAll(response.Body) // The status is enough if the text is cut off.
	if status < 500 && status != 408 && status != 429 {
		log.Fatalf("status %d: %s", status, text)
	}
	return result, fmt.Errorf("status %d: %s", status, text)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
