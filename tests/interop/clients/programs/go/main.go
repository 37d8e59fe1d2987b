// One of Go's HTTP clients as a client program: client net|retryable
//
// `src/program.rs` says what it reads and prints. All requests go through one client with its default
// settings.
package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"

	"github.com/hashicorp/go-retryablehttp"
)

// A line of the driver.
type request struct {
	id, url, key string
	body         []byte
	chunked      bool
}

type sender func(request) (*http.Response, error)

// A reader that does not say how much is in it.
type stream struct{ io.Reader }

func (r request) addHeaders(headers http.Header) {
	headers.Set("Authorization", "Bearer customer")
	headers.Set("Idempotency-Key", r.key)
	headers.Set("Content-Type", "application/json")
}

func useNet() (string, sender) {
	return "Go's net/http " + strings.TrimPrefix(runtime.Version(), "go"), func(r request) (*http.Response, error) {
		var body io.Reader = bytes.NewReader(r.body)
		if r.chunked {
			body = stream{body}
		}
		post, err := http.NewRequest(http.MethodPost, r.url, body)
		if err != nil {
			return nil, err
		}
		r.addHeaders(post.Header)
		return http.DefaultClient.Do(post)
	}
}

func useRetryable() (string, sender) {
	client := retryablehttp.NewClient()
	client.Logger = nil
	return "go-retryablehttp " + versionOf("github.com/hashicorp/go-retryablehttp"), func(r request) (*http.Response, error) {
		var body any = r.body
		if r.chunked {
			body = retryablehttp.ReaderFunc(func() (io.Reader, error) { return stream{bytes.NewReader(r.body)}, nil })
		}
		post, err := retryablehttp.NewRequest(http.MethodPost, r.url, body)
		if err != nil {
			return nil, err
		}
		r.addHeaders(post.Header)
		return client.Do(post)
	}
}

func versionOf(module string) string {
	if build, ok := debug.ReadBuildInfo(); ok {
		for _, dependency := range build.Deps {
			if dependency.Path == module {
				return strings.TrimPrefix(dependency.Version, "v")
			}
		}
	}
	return "of an unknown version"
}

func parse(line string) request {
	words := strings.Split(line, "\t")
	size, err := strconv.Atoi(words[4])
	if err != nil {
		panic(err)
	}
	body := []byte(`{"amount":` + words[3] + `}`)
	if missing := size - len(body); missing > 0 {
		body = append(body, bytes.Repeat([]byte(" "), missing)...)
	}
	return request{id: words[0], url: words[1], key: words[2], body: body, chunked: words[5] == "chunked"}
}

func (r request) serve(send sender) string {
	answer, err := send(r)
	if err != nil {
		return line(r.id, 0, "", err.Error())
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		return line(r.id, 0, "", err.Error())
	}
	return line(r.id, answer.StatusCode, answer.Header.Get("Idempotency-Status"), string(text))
}

func line(id string, status int, outcome, text string) string {
	return fmt.Sprintf("%s\t%d\t%s\t%s\n", id, status, outcome, strings.Join(strings.Fields(text), " "))
}

func main() {
	clients := map[string]func() (string, sender){"net": useNet, "retryable": useRetryable}
	name, send := clients[os.Args[1]]()
	fmt.Println(name)
	var running sync.WaitGroup
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		r := parse(lines.Text())
		running.Go(func() {
			fmt.Print(r.serve(send))
		})
	}
	running.Wait()
}
