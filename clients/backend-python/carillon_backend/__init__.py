"""Send Carillon pushes from a back-end."""

from . import to
from .audience import Audience
from .batch import BatchError
from .campaign import Campaign
from .client import Carillon
from .errors import AuthError, CarillonError, ConflictError, InvalidRequestError, LimitError, NotFoundError, UnavailableError
from .generated import types
from .message import Message, Variant, days, hours, minutes
from .streams import CursorStore, FileCursor, GapError, Receipt
from .wakes import AddressKind
from .webhook import Wake, WakePost, WakeResult, WebhookPost, WebhookVerificationError, verify_wakes, verify_webhook

__all__ = [
    "AddressKind",
    "Audience",
    "AuthError",
    "BatchError",
    "Campaign",
    "Carillon",
    "CarillonError",
    "ConflictError",
    "CursorStore",
    "FileCursor",
    "GapError",
    "InvalidRequestError",
    "LimitError",
    "Message",
    "NotFoundError",
    "Receipt",
    "UnavailableError",
    "Variant",
    "Wake",
    "WakePost",
    "WakeResult",
    "WebhookPost",
    "WebhookVerificationError",
    "days",
    "hours",
    "minutes",
    "to",
    "types",
    "verify_wakes",
    "verify_webhook",
]
