package resource

import (
	"fmt"
	"strconv"

	"warren/management/definitions"
	"warren/mq"
)

func superStreamRoutes() []route {
	return []route{{"PUT /api/stream/super-streams/{vhost}/{name}", operators, withLoaded((*request).parseBody, putSuperStream)}}
}

// putSuperStream responds with 204 rather than 201, as RabbitMQ does.
func putSuperStream(q *request, b *definitions.Object) (any, error) {
	op, err := parseSuperStream(q.PathValue("name"), b)
	if err != nil {
		return nil, err
	}
	arguments := map[string]string{}
	for _, f := range b.Table("arguments") {
		arguments[f.Key] = fmt.Sprint(f.Value)
	}
	if err := b.Err(); err != nil {
		return nil, err
	}
	if op.Args, err = mq.StreamArguments(arguments); err != nil {
		return nil, err
	}
	return nil, q.changeAsUser(q.PathValue("vhost"), op)
}

func parseSuperStream(name string, b *definitions.Object) (op mq.SuperStreamDeclare, err error) {
	switch hasPartitions, hasKeys := b.Has("partitions"), b.Has("binding-keys"); {
	case hasPartitions && hasKeys:
		return op, badRequest("Specify partitions or binding keys, not both")
	case hasKeys:
		return mq.KeyedSuperStream(name, b.Text("binding-keys")), nil
	case !hasPartitions:
		return op, badRequest("Must specify partitions or binding keys")
	}
	text := b.JSON("partitions")
	if unquoted, err := strconv.Unquote(text); err == nil {
		text = unquoted
	}
	n, err := strconv.Atoi(text)
	if err != nil {
		return op, badRequest("The partitions must be a number")
	}
	return mq.NumberedSuperStream(name, n)
}
