"""Write the agents of a Plexus mesh in Python. A host forwards each execution to this service."""

from . import testing
from .agent import Agent
from .context import Answer, Context
from .contracts import Capability, Remote, State, Topic
from .errors import Error, FinalError
from .model_client import http
from .serving import handler

__all__ = [
    "Agent",
    "Answer",
    "Capability",
    "Context",
    "Error",
    "FinalError",
    "Remote",
    "State",
    "Topic",
    "handler",
    "http",
    "testing",
]
