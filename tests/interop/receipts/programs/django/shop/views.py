"""Plain Django: a function and a class, with a form. They return their refusals."""

import json
import os
import sys
import time
from collections.abc import Callable

from django import forms
from django.db import connection, transaction
from django.http import HttpRequest, HttpResponse, JsonResponse
from django.utils.decorators import method_decorator
from django.views import View
from django.views.decorators.csrf import csrf_exempt

from .models import STOCK, Customer, Order
from .receipts import with_receipt


class OrderForm(forms.Form):
    reference = forms.CharField()
    amount = forms.IntegerField(min_value=1)


def sign_in(get_response: Callable[[HttpRequest], HttpResponse]) -> Callable[[HttpRequest], HttpResponse]:
    def middleware(request: HttpRequest) -> HttpResponse:
        vars(request)["user"] = Customer(request.headers["Authorization"])
        return get_response(request)

    return middleware


def create_order(request: HttpRequest) -> HttpResponse:
    if os.path.exists(os.environ["BUSY"]):
        return JsonResponse({"error": "busy"}, status=429)
    form = OrderForm(json.loads(request.body))
    if not form.is_valid():
        return JsonResponse(form.errors, status=400)
    if pause_ms := form.data.get("pause_after_rollback_ms"):
        connection.connection.rollback()  # Django refuses transaction.rollback() here
        print("rolled back", form.data["reference"], file=sys.stderr, flush=True)
        time.sleep(pause_ms / 1000)
    order = Order.objects.create(caller=request.user.pk, **form.cleaned_data)
    time.sleep(form.data.get("delay_ms", 0) / 1000)
    if order.amount > STOCK:
        return JsonResponse({"error": "sold out"}, status=409)
    return JsonResponse({"order": order.pk}, status=201, headers={"Location": f"/orders/{order.pk}"})


@csrf_exempt
@with_receipt
def place(request: HttpRequest) -> HttpResponse:
    return create_order(request)


@method_decorator(csrf_exempt, "dispatch")
class Place(View):
    @with_receipt
    def post(self, request: HttpRequest) -> HttpResponse:
        with transaction.atomic():
            return create_order(request)


def count(request: HttpRequest) -> HttpResponse:
    found = Order.objects.filter(caller=request.user.pk, reference=request.GET["reference"])
    return JsonResponse(found.count(), safe=False)
