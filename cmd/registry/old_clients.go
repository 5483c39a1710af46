package registry

import (
	"net/http"
	"strings"
)

// acceptsUnknown is the header by which Confluent's newer clients ask for all members of a response.
const acceptsUnknown = "Confluent-Accept-Unknown-Properties"

// mayBeOldJavaClient tells whether a request may come from Confluent's Java client before 6.2, which throws
// on a member that it does not know. That client does not name itself or its version. It is told from other
// programs by the headers that it has always sent, and from its later versions by what only those send.
func mayBeOldJavaClient(r *http.Request) bool {
	// The JDK puts its own name last, after that in the property http.agent.
	agent := r.UserAgent()
	lastProduct := agent[strings.LastIndexByte(agent, ' ')+1:]

	isConfluents := strings.HasPrefix(lastProduct, "Java/") &&
		strings.HasPrefix(r.Header.Get("Content-Type"), contentType) && // also without a body
		r.Header.Get("Pragma") == "no-cache" &&
		!strings.Contains(r.Header.Get("Accept"), "json") // it leaves the JDK's default

	query := r.URL.Query()
	isLater := strings.EqualFold(r.Header.Get(acceptsUnknown), "true") ||
		query.Has("normalize") || query.Has("subject") || query.Has("format")

	return isConfluents && !isLater
}

// forOldJavaClient leaves out of a response what that client does not know. Metadata and rules stay: the
// request may be that of a later version, which must not miss a rule that encrypts a field.
func forOldJavaClient(route string, response any) any {
	switch route {
	case "POST /subjects/{subject}/versions":
		return map[string]int32{"id": response.(described).ID}

	case "GET /schemas/ids/{id}":
		return response.(described).Schema

	case "POST /subjects/{subject}", "GET /subjects/{subject}/versions/{version}":
		return response.(described).withoutLaterMembers()

	case "GET /schemas":
		list := response.([]described)
		for i := range list {
			list[i] = list[i].withoutLaterMembers()
		}
		return list
	}
	return response
}

func (d described) withoutLaterMembers() described {
	d.GUID = ""
	d.Deleted = false
	return d
}
