"""Listed differences in single fields. Those fields are removed from observations before they are compared."""

from listed import Allowances

MASKS = Allowances()
HAS_BLIND_KEYS = "bcc"  # the type property of a message that was published with a BCC header


def apply(fields: dict) -> dict:
    for mask in MASKS.values():
        mask(fields)
    return fields


@MASKS.row("`x-delivery-count`, `x-acquired-count`")
def delivery_counts(fields: dict) -> None:
    fields.pop("x-delivery-count", None)
    fields.pop("x-acquired-count", None)


@MASKS.row("`redelivered` on a dead letter")
def flag_of_dead_letter(fields: dict) -> None:
    if "x-death" in fields:
        del fields["redelivered"]


@MASKS.row("`CC` with `x-dead-letter-routing-key`")
def copies_of_dead_letter(fields: dict) -> None:
    if "x-death" in fields:
        fields.pop("CC", None)


@MASKS.row("a routing key in `x-death` that was also a `BCC` key")
def keys_of_later_deaths(fields: dict) -> None:
    if fields.get("type") == HAS_BLIND_KEYS and len(fields.get("x-death", [])) > 1:
        for death in fields["x-death"]:
            del death["routing-keys"]


@MASKS.row("a queue's number of consumers")
def consumers_of_quorum_queue(fields: dict) -> None:
    if fields.get("type") == "quorum":
        del fields["consumers"]


@MASKS.row("the text of an error")
def error_details(fields: dict) -> None:
    if "reply_text" in fields:
        fields["reply_text"] = fields["reply_text"].partition(" - ")[0]
