package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"thermocline/localstack/ports"
	"thermocline/wal/sleep"
)

const (
	rowSchemaRegister = "schemas: new ones registered, 64 clients"
	rowSchemaLookup   = "schemas: look-up by id, p99"
	rowSchemaMemory   = "schemas: memory of a broker that has them all, growth"
	rowSchemaLoad     = "schemas: start of a broker that reads them all from the bucket"

	schemaClients = 64
	schemaLookups = 20_000
)

// schemaRows measures a registry with 100,000 Avro schemas of twelve fields, each under a subject of its own.
type schemaRows struct{ *runner }

func (r schemaRows) measure(ctx context.Context) error {
	if !r.wantedAny(rowSchemaRegister, rowSchemaLookup, rowSchemaMemory, rowSchemaLoad) {
		return nil
	}

	t, err := r.settledCluster(ctx, "schemas", nil)
	if err != nil {
		return err
	}
	return joinClose(r.measureOn(ctx, t), t)
}

func (r schemaRows) measureOn(ctx context.Context, t *target) error {
	count := 100_000
	if r.o.Quick {
		count = 10_000
	}

	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: schemaClients}, Timeout: time.Minute}
	defer client.CloseIdleConnections()
	first, err := serveRegistry(ctx, t, client, 0)
	if err != nil {
		return err
	}

	began := time.Now()
	if err := registerSchemas(ctx, client, first, count); err != nil {
		return err
	}
	r.put(t.column, rowSchemaRegister, "1/s", float64(count)/time.Since(began).Seconds(), true)

	before, err := ResidentBytes(t.pids[1])
	if err != nil {
		return err
	}

	began = time.Now()
	second, err := serveRegistry(ctx, t, client, 1)
	if err != nil {
		return err
	}
	r.put(t.column, rowSchemaLoad, "s", time.Since(began).Seconds(), false)

	took := make([]time.Duration, schemaLookups)
	for i := range took {
		began := time.Now()
		if err := registryRequest(ctx, client, http.MethodGet, fmt.Sprint(second, "/schemas/ids/", 1+rand.IntN(count)), ""); err != nil {
			return err
		}
		took[i] = time.Since(began)
	}
	slices.Sort(took)
	r.put(t.column, rowSchemaLookup, "ms", took[len(took)*99/100].Seconds()*1e3, false)

	after, err := ResidentBytes(t.ours.Brokers[1].PID())
	r.put(t.column, rowSchemaMemory, "MiB", float64(after-before)/(1<<20), false)
	return err
}

// serveRegistry restarts a broker with the registry's listener, and waits until that has read its log.
func serveRegistry(ctx context.Context, t *target, client *http.Client, broker int) (url string, _ error) {
	port, err := ports.Take(1)
	if err == nil {
		err = t.ours.Brokers[broker].Kill()
	}
	if err != nil {
		return "", err
	}

	addr := fmt.Sprint("127.0.0.1:", port)
	p, err := t.ours.Mistaken(fmt.Sprint("registry", broker), broker, map[string]string{"schema.registry.listener": addr})
	if err != nil {
		return "", err
	}
	t.ours.Brokers[broker] = p

	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for registryRequest(ctx, client, http.MethodGet, "http://"+addr+"/config", "") != nil {
		if !sleep.For(ctx, 20*time.Millisecond) {
			return "", fmt.Errorf("the registry at %s does not respond: %w", addr, ctx.Err())
		}
	}
	return "http://" + addr, nil
}

func registerSchemas(ctx context.Context, client *http.Client, url string, count int) error {
	var fields []string
	for i := range 12 {
		fields = append(fields, fmt.Sprintf(`{"name":"field_%d","type":["null","string"],"default":null}`, i))
	}

	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(schemaClients)
	for n := 0; n < count && ctx.Err() == nil; n++ {
		all.Go(func() error {
			body, _ := json.Marshal(map[string]string{ // strings
				"schema": fmt.Sprintf(`{"type":"record","name":"Event%d","namespace":"org.example","fields":[%s]}`, n, strings.Join(fields, ",")),
			})
			return registryRequest(ctx, client, http.MethodPost, fmt.Sprintf("%s/subjects/events-%d-value/versions", url, n), string(body))
		})
	}
	return all.Wait()
}

func registryRequest(ctx context.Context, client *http.Client, method, url, body string) error {
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err
	}

	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }() // it is only read

	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s: %s: %s", method, url, response.Status, text)
	}
	return err
}
