echo python-stdnum==2.2 >>requirements.txt
