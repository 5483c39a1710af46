// Package catalog lets query engines read the topics' tables through a broker's HTTP port: a read-only Iceberg REST
// catalog, and a read-only S3 endpoint for the tables' files.
//
// With a table the catalog sends that endpoint and credentials for it, which name the user and nothing else. So no
// analyst has the bucket's keys, and each request is held against the topic's ACL as it is then.
package catalog

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"thermocline/cmd/admin/gate"
	"thermocline/ingest/acl"
	"thermocline/ingest/audit"
	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata"
)

const (
	// Path is where the catalog is.
	Path = "/iceberg"
	// Namespace has all tables.
	Namespace = "topics"

	maxFormBytes = 64 << 10
)

// Source is what a broker in service gives the catalog.
type Source struct {
	tables.Bucket
	Topics Topics
	// Secrets are the cluster's. The first signs.
	Secrets [][]byte
}

// Topics is the part of a metadata.View that is needed.
type Topics interface {
	Topic(name string) *metadata.Topic
	Topics() []*metadata.Topic
}

// Catalog is an http.Handler for the requests that Wants.
type Catalog struct {
	gate   *gate.Gate
	source func() *Source
	mux    http.ServeMux
	// buffers bounds the memory of downloads.
	buffers *gate.Places
}

// call is a request of somebody who has been let in.
type call struct {
	*http.Request
	*Source
	caller *gate.Caller
}

type object = map[string]any

// New makes a catalog. source returns nil while no broker is in service.
func New(g *gate.Gate, source func() *Source) *Catalog {
	c := &Catalog{gate: g, source: source, buffers: gate.NewPlaces(maxDownloads, maxOwnDownloads)}

	const namespace, table = "/namespaces/{namespace}", "/namespaces/{namespace}/tables/{table}"
	routes := map[string]func(call) (object, error){
		"/namespaces":          listNamespaces,
		namespace:              describeNamespace,
		namespace + "/tables":  listTables,
		table:                  loadTable,
		table + "/credentials": loadCredentials,
	}

	// Clients learn from the configuration which endpoints there are.
	endpoints := []string{"HEAD /v1/{prefix}" + namespace, "HEAD /v1/{prefix}" + table}
	for path, respond := range routes {
		endpoints = append(endpoints, "GET /v1/{prefix}"+path)
		c.route("GET "+Path+"/v1"+path, respond)
	}
	c.route("GET "+Path+"/v1/config", func(call) (object, error) {
		return object{"defaults": object{}, "overrides": object{}, "endpoints": endpoints}, nil
	})

	c.route(tokenRoute, issueToken)
	c.route(Path+"/", func(c call) (object, error) {
		if c.Method == http.MethodGet || c.Method == http.MethodHead {
			return nil, &failure{http.StatusNotFound, "NotFoundException", "the catalog has no such route"}
		}
		return nil, &failure{http.StatusForbidden, "ForbiddenException", "the catalog is read-only: a table follows its topic"}
	})
	return c
}

// Wants tells whether a request is for the catalog or for a table's file.
func Wants(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, Path+"/") || signed(r) }

// ServeHTTP implements http.Handler.
func (c *Catalog) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if signed(r) {
		c.serveFile(w, r)
		return
	}
	c.mux.ServeHTTP(w, r)
}

// failure is an error with its status, and its name in the protocol.
type failure struct {
	status        int
	name, message string
}

func (f *failure) Error() string { return f.message }

var errStarting = gate.Refuse(http.StatusServiceUnavailable, "this broker is starting or stopping: try again, or use another")

func (c *Catalog) route(pattern string, respond func(call) (object, error)) {
	c.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)

		var body object
		in, err := c.admit(r)
		if err == nil {
			in.joinDottedName()
			err = checkNamespace(r.PathValue("namespace"), r.PathValue("table"))
		}
		if err == nil {
			body, err = respond(in)
		}

		status := http.StatusOK
		if err != nil {
			status, body = errorBody(r, err)
		} else if r.Method == http.MethodHead {
			status = http.StatusNoContent
		}

		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Cache-Control", "no-store") // Responses have tokens and keys.
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(body) // The client went away, or wants no body.
	})
}

// joinDottedName serves ClickHouse, which takes topics.a.b for the table b in the namespace topics.a. It may
// separate the levels by dots or, as the specification has it, by the unit separator.
func (c call) joinDottedName() {
	namespace := strings.ReplaceAll(c.PathValue("namespace"), "\x1f", ".")
	begin, nested := strings.CutPrefix(namespace, Namespace+".")
	if !nested || c.PathValue("table") == "" {
		return
	}

	// Any other name must stay one that does not exist, since it may mean a metadata table.
	name := begin + "." + c.PathValue("table")
	if tables.Enabled(c.Topics.Topic(name)) && c.caller.May(acl.Read, acl.Topic(name)) {
		c.SetPathValue("namespace", Namespace)
		c.SetPathValue("table", name)
	}
}

// checkNamespace refuses a namespace that does not exist. Either name is empty if the request has none.
func checkNamespace(namespace, table string) error {
	if namespace == "" || namespace == Namespace {
		return nil
	}

	// Iceberg's Java library first takes topics.t.snapshots for a table of the namespace topics.t.
	// It turns to the metadata tables of t only after NoSuchTableException.
	name := "NoSuchNamespaceException"
	if table != "" {
		name = "NoSuchTableException"
	}
	return &failure{http.StatusNotFound, name, fmt.Sprintf("there is no namespace %.100q: all tables are in %q", namespace, Namespace)}
}

func errorBody(r *http.Request, err error) (int, object) {
	f := &failure{http.StatusServiceUnavailable, "ServiceUnavailableException", err.Error()}
	if refused, ok := errors.AsType[*gate.Refusal](err); ok && refused.Status != f.status {
		f.status = refused.Status
		f.name = "NotAuthorizedException"
	}
	errors.As(err, &f)

	// OAuth has its own form of errors.
	switch {
	case r.Pattern == tokenRoute && f.status == http.StatusUnauthorized:
		return f.status, object{"error": "invalid_client", "error_description": f.message}
	case r.Pattern == tokenRoute && f.status == http.StatusBadRequest:
		return f.status, object{"error": f.name, "error_description": f.message}
	}
	return f.status, object{"error": object{"message": f.message, "type": f.name, "code": f.status}}
}

func listNamespaces(c call) (object, error) {
	if parent := c.URL.Query().Get("parent"); parent != "" {
		return object{"namespaces": []string{}}, checkNamespace(parent, "")
	}
	return object{"namespaces": [][]string{{Namespace}}}, nil
}

func describeNamespace(call) (object, error) {
	return object{"namespace": []string{Namespace}, "properties": object{}}, nil
}

// listTables names only those that the caller may read: engines load every table of a list.
func listTables(c call) (object, error) {
	found := []object{}
	for _, t := range c.Topics.Topics() {
		if tables.Enabled(t) && c.caller.May(acl.Read, acl.Topic(t.Name)) {
			found = append(found, object{"namespace": []string{Namespace}, "name": t.Name})
		}
	}
	return object{"identifiers": found}, nil
}

// topic returns a topic with a table that the caller may read. Who may not learns nothing about it.
func (c call) topic(name string) (*metadata.Topic, error) {
	if !c.caller.May(acl.Read, acl.Topic(name)) {
		c.caller.Record(audit.Event{Action: "read table", Resource: fmt.Sprintf("%.249s", name), Outcome: audit.Denied})
		return nil, &failure{http.StatusForbidden, "ForbiddenException", fmt.Sprintf("%s needs an ACL that allows Read on the topic %.249q", c.caller.Principal, name)}
	}

	t := c.Topics.Topic(name)
	if !tables.Enabled(t) {
		return nil, &failure{http.StatusNotFound, "NoSuchTableException", fmt.Sprintf("there is no table %.249q: a topic has one with the setting %s", name, tables.Setting)}
	}
	return t, nil
}

func loadTable(c call) (object, error) {
	t, err := c.topic(c.PathValue("table"))
	if err != nil {
		return nil, err
	}

	v, err := c.Load(c.Context(), t)
	if errors.Is(err, tables.ErrNoTable) {
		return nil, &failure{http.StatusNotFound, "NoSuchTableException", fmt.Sprintf("the table of %s is being created: try again in some seconds", t.Name)}
	} else if err != nil {
		return nil, err
	}
	return object{"metadata-location": v.URL, "metadata": json.RawMessage(v.File), "config": c.storeConfig(t)}, nil
}
