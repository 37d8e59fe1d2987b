"""Receipts for Django on PostgreSQL, with or without REST Framework.

Put @with_receipt directly above a view or a view's method, below any check that redirects, such as @login_required.
"""
from collections.abc import Callable
from datetime import timedelta
from functools import wraps
from inspect import iscoroutinefunction
from typing import Any

from django.db import models, transaction
from django.http import HttpResponse
from django.template.response import SimpleTemplateResponse
from django.utils import timezone

STORED_HEADERS = ("Content-Type", "Content-Encoding", "Location", "ETag")


class Receipt(models.Model):
    id = models.CharField(primary_key=True, max_length=64)
    digest = models.CharField(max_length=64)
    caller = models.CharField(max_length=255, null=True, db_index=True)
    status = models.SmallIntegerField(null=True)
    headers = models.JSONField(null=True)
    body = models.BinaryField()
    created = models.DateTimeField(auto_now_add=True, db_index=True)


def with_receipt(view: Callable[..., HttpResponse]) -> Callable[..., Any]:
    """Commits the view's work together with its response. If it raises or refuses, everything is rolled back."""
    if iscoroutinefunction(view):
        raise TypeError("@with_receipt needs a synchronous view: Django has no transactions in async code")

    @wraps(view)
    @transaction.atomic
    def once(*args: Any, **kwargs: Any) -> HttpResponse:
        request = args[0] if hasattr(args[0], "META") else args[1]  # a method has `self` first
        header = request.headers.get("Idempotency-Receipt", "")
        sent = dict(receipt.split(".") for receipt in header.replace(",", " ").split())
        for id, digest in sent.items():
            row, _ = Receipt.objects.get_or_create(id=id, defaults={"digest": digest})  # a duplicate waits here
            if row.status:
                transaction.set_rollback(True)  # drops the empty row of an earlier id
                headers = {"Content-Type": "application/json", **(row.headers or {})}
                headers["Idempotency-Receipt"] = f"{id}.{row.digest}"
                return HttpResponse(bytes(row.body), status=row.status, headers=headers)

        response = view(*args, **kwargs)
        if response.status_code >= 400 or response.status_code in (307, 308):
            transaction.set_rollback(True)
        elif sent:
            if hasattr(request, "parser_context"):  # REST Framework has not yet given the response its renderer
                response = request.parser_context["view"].finalize_response(request, response)
            if isinstance(response, SimpleTemplateResponse):
                response = response.render()
            rows = Receipt.objects.filter(id__in=sent)
            if "Idempotency-Receipt" not in response:  # otherwise an inner @with_receipt has just filled the rows
                rows = rows.filter(status=None)
            stored = rows.update(
                caller=getattr(getattr(request, "user", None), "pk", None),
                status=response.status_code,
                headers={name: response[name] for name in STORED_HEADERS if name in response},
                body=response.content,
            )
            if stored != len(sent):
                raise RuntimeError("the receipt is gone: the view must not roll back the transaction")
            response["Idempotency-Receipt"] = header
        return response

    return once


def erase_receipts(user_pk: object) -> int:
    """Erases a user's stored responses, and returns their number. The rows stay, so that no request runs again."""
    return Receipt.objects.filter(caller=str(user_pk)).update(caller=None, headers={}, body=b"")


def delete_old_receipts() -> None:
    """Run this daily. Keep receipts for longer than the route's records can live: 8 days by default."""
    Receipt.objects.filter(created__lt=timezone.now() - timedelta(days=10)).delete()
