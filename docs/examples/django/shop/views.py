from django.contrib.auth.models import User
from django.db import transaction
from django.http import HttpRequest, HttpResponse

from shop.jobs import welcome


@transaction.atomic
def invite(request: HttpRequest) -> HttpResponse:
    user, _ = User.objects.get_or_create(username=request.GET["to"])
    transaction.on_commit(lambda: welcome.enqueue(user.id))
    return HttpResponse("invited")
