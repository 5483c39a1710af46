// Package tableloss asks a broker how many rows a deletion or a change of a topic's settings would take from its table,
// and puts that in words. The `thermocline topic` commands and the console share it.
package tableloss

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata/settings"
)

// ErrNotCounted means that the broker has accepted the change, and has said nothing of a table.
var ErrNotCounted = errors.New("the broker that has responded is too old to count them")

// Refusal is the broker's, of the change itself.
type Refusal struct {
	Code    error
	Message string
}

// Error implements error.
func (r *Refusal) Error() string { return fmt.Sprintf("%v: %s", r.Code, r.Message) }

// Count changes nothing. A nil value in changes deletes its setting.
func Count(ctx context.Context, broker kmsg.Requestor, topic string, changes map[string]*string) (settings.TableLoss, error) {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
	for name, value := range changes {
		change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Op: kmsg.IncrementalAlterConfigOpSet, Value: value}
		if value == nil {
			change.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		resource.Configs = append(resource.Configs, change)
	}
	return validate(ctx, broker, resource)
}

// CountDeletion deletes nothing. If the rows cannot be counted, the result says why: the deletion needs other rights than the count.
func CountDeletion(ctx context.Context, broker kmsg.Requestor, topic string, deletion settings.TableDeletion) settings.TableLoss {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
	text, _ := json.Marshal(deletion) // It has only numbers and a flag.
	resource.UnknownTags.Set(settings.TableDeletionTag, text)

	loss, err := validate(ctx, broker, resource)
	if refusal, ok := errors.AsType[*Refusal](err); ok && errors.Is(refusal.Code, kerr.TopicAuthorizationFailed) {
		return settings.TableLoss{Uncounted: "that needs the right AlterConfigs on the topic"}
	}
	if err != nil {
		return settings.TableLoss{Uncounted: err.Error()}
	}
	return loss
}

func validate(ctx context.Context, broker kmsg.Requestor, resource kmsg.IncrementalAlterConfigsRequestResource) (loss settings.TableLoss, _ error) {
	request := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}, ValidateOnly: true}
	response, err := request.RequestWith(ctx, broker)
	if err != nil {
		return loss, err
	}
	if len(response.Resources) != 1 {
		return loss, fmt.Errorf("expected a response for one topic, found %d", len(response.Resources))
	}

	answer := response.Resources[0]
	if code := kerr.ErrorForCode(answer.ErrorCode); code != nil {
		refusal := &Refusal{Code: code}
		if answer.ErrorMessage != nil {
			refusal.Message = *answer.ErrorMessage
		}
		return loss, refusal
	}

	err = ErrNotCounted
	answer.UnknownTags.Each(func(tag uint32, text []byte) {
		if tag == settings.TableLossTag {
			err = json.Unmarshal(text, &loss)
		}
	})
	return loss, err
}

// Warning says what a change deletes, in sentences. It is empty if that is nothing.
func Warning(loss settings.TableLoss) string {
	const forGood = "The table outlives its topic, so they may exist nowhere else. `thermocline table export` copies them."
	if loss.Uncounted != "" {
		return fmt.Sprintf("This deletes rows of the topic's table, which could not be counted: %s. %s", loss.Uncounted, forGood)
	}

	var sentences []string
	if loss.Rows > 0 {
		sentences = append(sentences, fmt.Sprintf("This deletes %d of the %d rows of the topic's table.", loss.Rows, loss.TableRows))
	}
	if loss.Erased > 0 {
		sentences = append(sentences, fmt.Sprintf("This has the topic's table erase %d of its %d rows: %d tombstones, and the earlier rows of their keys.", loss.Erased, loss.TableRows, loss.Tombstones))
	} else if loss.Tombstones > 0 {
		sentences = append(sentences, fmt.Sprintf("This has the topic's table erase the earlier rows of each deleted key: up to %d of its %d rows are tombstones.", loss.Tombstones, loss.TableRows))
	}

	if sentences == nil {
		return ""
	}
	return strings.Join(append(sentences, forGood), " ")
}
