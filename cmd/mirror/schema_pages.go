package mirror

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"thermocline/cmd/registry/client"
)

// maxListed is far above the subjects or versions of any registry.
const maxListed = 1_000_000

// listAll reads all pages of a registry's list. Confluent's cuts lists off at a limit of its own, and does not say so.
// Other registries ignore the offset, so a list ends with the first page that has nothing new.
func listAll[T comparable](ctx context.Context, c *client.Client, path string, withDeleted bool) (all []T, _ error) {
	query := url.Values{"deleted": {strconv.FormatBool(withDeleted)}}
	seen := map[T]bool{}

	for len(all) <= maxListed {
		var page []T
		if err := c.Do(ctx, http.MethodGet, path+"?"+query.Encode(), nil, &page); err != nil {
			return all, err
		}

		before := len(all)
		for _, entry := range page {
			if !seen[entry] {
				seen[entry] = true
				all = append(all, entry)
			}
		}
		if len(all) == before {
			return all, nil
		}

		query.Set("offset", strconv.Itoa(len(all)))
	}
	return nil, stuck(fmt.Sprintf("%s: expected a list of at most %d entries, found one that goes on: check the address of the registry", path, maxListed))
}
