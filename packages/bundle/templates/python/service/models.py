from pydantic import BaseModel


class Refund(BaseModel):
    order: str


class Reply(BaseModel):
    customer: str
    text: str


class Ticket(BaseModel):
    customer: str
    text: str
