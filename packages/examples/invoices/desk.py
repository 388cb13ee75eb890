import asyncio
import os
from datetime import timedelta
from decimal import Decimal

import httpx
import plexus
from pydantic import BaseModel


class Invoice(BaseModel):
    company: str
    supplier: str
    number: str
    text: str


class Line(BaseModel):
    item: str
    cents: int


class Lines(BaseModel):
    lines: list[Line]


Invoices = plexus.Topic("invoices.{company}.{supplier}.{number}", Invoice)
Totals = plexus.State("totals", Decimal)
desk = plexus.Agent("desk", uses=[Totals])
desk.sender("acme", Invoices, secret_env="ACME_SECRET", tenant="acme", per_tenant="company")
desk.sender("globex", Invoices, secret_env="GLOBEX_SECRET", tenant="globex", per_tenant="company")
bank = httpx.AsyncClient(base_url=os.environ.get("BANK_URL", "http://127.0.0.1:8100"))


@desk.task()
async def book(line: Line, context: plexus.Context) -> str:
    prompt = f"Name the expense account for: {line.item}"
    reply = await context.openai(key="account").chat.completions.create(
        model="desk", messages=[{"role": "user", "content": prompt}]
    )
    return reply.choices[0].message.content or "other"


@desk.on(Invoices, from_="all", budget={"calls": 1000})
async def process(invoice: Invoice, context: plexus.Context) -> None:
    prompt = f"List the lines of this invoice.\n{invoice.text}"
    reply = await context.openai(key="extract").chat.completions.parse(
        model="desk", messages=[{"role": "user", "content": prompt}], response_format=Lines
    )
    lines = found.lines if (found := reply.choices[0].message.parsed) else []
    if not lines:
        raise plexus.FinalError(f"The model has found no lines in {invoice.number}.")
    jobs = (context.submit(book, line, key=["line", at]) for at, line in enumerate(lines))
    accounts = await asyncio.gather(*jobs)
    amount = Decimal(sum(line.cents for line in lines)).scaleb(-2)

    async def pay(key: str) -> None:
        order = {"from": context.tenant, "to": invoice.supplier, "amount": str(amount)}
        response = await bank.post("/payments", json=order, headers={"Idempotency-Key": key})
        response.raise_for_status()

    question = f"Pay {amount} to {invoice.supplier} for {invoice.number} ({', '.join(accounts)})?"
    if await context.ask("approve", question, remind=timedelta(hours=4)):
        await context.effect("pay", pay)
        account = f"{invoice.company}/{invoice.supplier}"
        await context.update(Totals, account, lambda old: (old or 0) + amount, key="total")


if __name__ == "__main__":
    desk.run()
