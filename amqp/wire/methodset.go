package wire

// methodSet maps class and method ids to the methods of AMQP 0-9-1 and of RabbitMQ's and Warren's extensions.
var methodSet = map[[2]uint16]struct {
	name string // in the specification
	new  func() decodable
}{
	{10, 10}:  {"connection.start", newMethod[ConnectionStart]},
	{10, 11}:  {"connection.start-ok", newMethod[ConnectionStartOk]},
	{10, 20}:  {"connection.secure", newMethod[ConnectionSecure]},
	{10, 21}:  {"connection.secure-ok", newMethod[ConnectionSecureOk]},
	{10, 30}:  {"connection.tune", newMethod[ConnectionTune]},
	{10, 31}:  {"connection.tune-ok", newMethod[ConnectionTuneOk]},
	{10, 40}:  {"connection.open", newMethod[ConnectionOpen]},
	{10, 41}:  {"connection.open-ok", newMethod[ConnectionOpenOk]},
	{10, 50}:  {"connection.close", newMethod[ConnectionClose]},
	{10, 51}:  {"connection.close-ok", newMethod[ConnectionCloseOk]},
	{10, 60}:  {"connection.blocked", newMethod[ConnectionBlocked]},
	{10, 61}:  {"connection.unblocked", newMethod[ConnectionUnblocked]},
	{10, 70}:  {"connection.update-secret", newMethod[ConnectionUpdateSecret]},
	{10, 71}:  {"connection.update-secret-ok", newMethod[ConnectionUpdateSecretOk]},
	{20, 10}:  {"channel.open", newMethod[ChannelOpen]},
	{20, 11}:  {"channel.open-ok", newMethod[ChannelOpenOk]},
	{20, 20}:  {"channel.flow", newMethod[ChannelFlow]},
	{20, 21}:  {"channel.flow-ok", newMethod[ChannelFlowOk]},
	{20, 40}:  {"channel.close", newMethod[ChannelClose]},
	{20, 41}:  {"channel.close-ok", newMethod[ChannelCloseOk]},
	{30, 10}:  {"access.request", newMethod[AccessRequest]},
	{30, 11}:  {"access.request-ok", newMethod[AccessRequestOk]},
	{40, 10}:  {"exchange.declare", newMethod[ExchangeDeclare]},
	{40, 11}:  {"exchange.declare-ok", newMethod[ExchangeDeclareOk]},
	{40, 20}:  {"exchange.delete", newMethod[ExchangeDelete]},
	{40, 21}:  {"exchange.delete-ok", newMethod[ExchangeDeleteOk]},
	{40, 30}:  {"exchange.bind", newMethod[ExchangeBind]},
	{40, 31}:  {"exchange.bind-ok", newMethod[ExchangeBindOk]},
	{40, 40}:  {"exchange.unbind", newMethod[ExchangeUnbind]},
	{40, 51}:  {"exchange.unbind-ok", newMethod[ExchangeUnbindOk]},
	{50, 10}:  {"queue.declare", newMethod[QueueDeclare]},
	{50, 11}:  {"queue.declare-ok", newMethod[QueueDeclareOk]},
	{50, 20}:  {"queue.bind", newMethod[QueueBind]},
	{50, 21}:  {"queue.bind-ok", newMethod[QueueBindOk]},
	{50, 30}:  {"queue.purge", newMethod[QueuePurge]},
	{50, 31}:  {"queue.purge-ok", newMethod[QueuePurgeOk]},
	{50, 40}:  {"queue.delete", newMethod[QueueDelete]},
	{50, 41}:  {"queue.delete-ok", newMethod[QueueDeleteOk]},
	{50, 50}:  {"queue.unbind", newMethod[QueueUnbind]},
	{50, 51}:  {"queue.unbind-ok", newMethod[QueueUnbindOk]},
	{60, 10}:  {"basic.qos", newMethod[BasicQos]},
	{60, 11}:  {"basic.qos-ok", newMethod[BasicQosOk]},
	{60, 20}:  {"basic.consume", newMethod[BasicConsume]},
	{60, 21}:  {"basic.consume-ok", newMethod[BasicConsumeOk]},
	{60, 30}:  {"basic.cancel", newMethod[BasicCancel]},
	{60, 31}:  {"basic.cancel-ok", newMethod[BasicCancelOk]},
	{60, 40}:  {"basic.publish", newMethod[BasicPublish]},
	{60, 50}:  {"basic.return", newMethod[BasicReturn]},
	{60, 60}:  {"basic.deliver", newMethod[BasicDeliver]},
	{60, 70}:  {"basic.get", newMethod[BasicGet]},
	{60, 71}:  {"basic.get-ok", newMethod[BasicGetOk]},
	{60, 72}:  {"basic.get-empty", newMethod[BasicGetEmpty]},
	{60, 80}:  {"basic.ack", newMethod[BasicAck]},
	{60, 90}:  {"basic.reject", newMethod[BasicReject]},
	{60, 100}: {"basic.recover-async", newMethod[BasicRecoverAsync]},
	{60, 110}: {"basic.recover", newMethod[BasicRecover]},
	{60, 111}: {"basic.recover-ok", newMethod[BasicRecoverOk]},
	{60, 120}: {"basic.nack", newMethod[BasicNack]},
	{85, 10}:  {"confirm.select", newMethod[ConfirmSelect]},
	{85, 11}:  {"confirm.select-ok", newMethod[ConfirmSelectOk]},
	{90, 10}:  {"tx.select", newMethod[TxSelect]},
	{90, 11}:  {"tx.select-ok", newMethod[TxSelectOk]},
	{90, 20}:  {"tx.commit", newMethod[TxCommit]},
	{90, 21}:  {"tx.commit-ok", newMethod[TxCommitOk]},
	{90, 30}:  {"tx.rollback", newMethod[TxRollback]},
	{90, 31}:  {"tx.rollback-ok", newMethod[TxRollbackOk]},
	{200, 10}: {"link.identify", newMethod[LinkIdentify]},
	{200, 11}: {"link.identify-ok", newMethod[LinkIdentifyOk]},
	{200, 12}: {"link.identity", newMethod[LinkIdentity]},
	{200, 20}: {"link.deduplicate", newMethod[LinkDeduplicate]},
	{200, 21}: {"link.deduplicate-ok", newMethod[LinkDeduplicateOk]},
	{200, 22}: {"link.mark", newMethod[LinkMark]},
}

func newMethod[M any, P interface {
	*M
	decodable
}]() decodable {
	return P(new(M))
}

// noArguments is the encoding of the methods that have no arguments.
type noArguments struct{}

func (noArguments) decode(*decoder) {}

func (noArguments) append(dst []byte) []byte { return dst }
